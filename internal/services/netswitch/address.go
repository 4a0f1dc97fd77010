// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"strings"

	"tandem/internal/base/certs"
)

// A switch's address is HOST:PORT, or the path of a Unix socket, which has a slash in it or
// "unix:" before it. One that wants TLS has ?tls-certificates=FOLDER after that, and
// &tls-hostname=NAME if its certificate has another name: the parameters of nbds:// URLs.
type place struct {
	network, address   string
	certificates, name string
}

func parse(addr string) (p place, err error) {
	at, query, secure := strings.Cut(addr, "?")
	p.network, p.address = split(at)
	p.name = "localhost"
	if host, _, err := net.SplitHostPort(at); err == nil && p.network == "tcp" {
		p.name = host
	}
	q, err := url.ParseQuery(strings.ReplaceAll(query, "+", "%2B")) // a + is a space in forms alone
	p.certificates, p.name = q.Get("tls-certificates"), cmp.Or(q.Get("tls-hostname"), p.name)
	if err == nil && secure && p.certificates == "" {
		err = fmt.Errorf("?%s: expected ?tls-certificates=DIR", query)
	}
	return p, err
}

// CheckAddress says what is wrong with a switch's address, whether or not a switch is there.
func CheckAddress(addr string) error {
	p, err := parse(addr)
	port := 1
	if err == nil && p.network == "tcp" {
		var service string
		if _, service, err = net.SplitHostPort(p.address); err == nil {
			port, err = net.LookupPort(p.network, service)
		}
	}
	if err != nil || port == 0 || p.address == "" {
		return fmt.Errorf("switch:%s: give HOST:PORT or the path of the switch's socket, and ?tls-certificates=DIR if the switch requires TLS", addr)
	}
	return nil
}

// split tells the network of an address, tcp or unix, from the rest.
func split(addr string) (network, address string) {
	if path, ok := strings.CutPrefix(addr, "unix:"); ok || strings.Contains(addr, "/") {
		return "unix", path
	}
	return "tcp", addr
}

// Opens says what a dial of a switch's address opens: a directory of certificates, or none, and
// a socket of tcp or unix.
func Opens(addr string) (certificates, network, address string) {
	p, _ := parse(addr)
	return p.certificates, p.network, p.address
}

// dialer makes connections to the switch at addr.
func dialer(addr string) (Dialer, error) {
	p, err := parse(addr)
	if err != nil {
		return nil, err
	}
	if p.certificates == "" {
		var d net.Dialer
		return func(ctx context.Context) (net.Conn, error) { return d.DialContext(ctx, p.network, p.address) }, nil
	}
	cfg, err := certs.ClientTLS(p.certificates, p.name)
	if err != nil {
		return nil, err
	}
	d := tls.Dialer{Config: cfg}
	return func(ctx context.Context) (net.Conn, error) { return d.DialContext(ctx, p.network, p.address) }, nil
}
