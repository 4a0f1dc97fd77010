// SPDX-License-Identifier: Apache-2.0

package link

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"tandem/internal/base/certs"
	"tandem/internal/base/release"
	"tandem/internal/core/world"
)

// otherRelease is how a copy of some release begins a connection.
type otherRelease struct {
	number release.Number
}

var otherReleases = map[string]otherRelease{
	"too old":      {release.Current - 2},
	"the next one": {release.Current + 1},
	"too new":      {release.Current + 2},
}

func (o otherRelease) tlsConfig(t *testing.T, ca *certs.CA) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{config(t, ca).Certificate}, NextProtos: []string{protocol}, InsecureSkipVerify: true}
}

// begin makes the handshake, and exchanges the numbers.
func (o otherRelease) begin(t *testing.T, c *tls.Conn) {
	t.Cleanup(func() { c.Close() })
	if err := c.Handshake(); err != nil {
		t.Fatal(err)
	}
	var n uint16
	err := errors.Join(binary.Write(c, binary.BigEndian, uint16(o.number)), binary.Read(c, binary.BigEndian, &n))
	if err != nil || release.Number(n) != release.Current {
		t.Fatalf("the copy has named release %d: %v", n, err)
	}
}

// A listener admits the neighbouring releases. For any other it says which release to install, and stays open.
func TestListenerMeetsRelease(t *testing.T) {
	ca := newCA(t)
	for name, o := range otherReleases {
		t.Run(name, func(t *testing.T) {
			listener := open(t, Listen, "127.0.0.1:0", config(t, ca))
			c, err := tls.Dial("tcp", listener.Addr().String(), o.tlsConfig(t, ca))
			if err != nil {
				t.Fatal(err)
			}
			o.begin(t, c)
			var v verdict
			err = errors.Join(greeting{port: 9}.send(c), sendIntroduction(c, world.Peer{}))
			if o.number.Supported() {
				if err := errors.Join(err, v.receive(c)); err != nil || v != comeIn {
					t.Fatal(v, err)
				}
				listener.want(world.Connected)
				return
			}
			c.Close()
			listener.log.await(t, release.Check("the other copy", o.number).Error())
			open(t, Dial, listener.Addr().String(), config(t, ca)).want(world.Connected)
		})
	}
}

// A dialer joins the neighbouring releases. For any other it says which release to install.
func TestDialerMeetsRelease(t *testing.T) {
	ca := newCA(t)
	for name, o := range otherReleases {
		t.Run(name, func(t *testing.T) {
			l, err := tls.Listen("tcp", "127.0.0.1:0", o.tlsConfig(t, ca))
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			dialer := open(t, Dial, l.Addr().String(), config(t, ca))
			c, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			o.begin(t, c.(*tls.Conn))
			if o.number.Supported() {
				greeted := new(greeting).receive(c)
				_, introduced := receiveIntroduction(c, netip.IPv6Loopback())
				if err := errors.Join(greeted, introduced, comeIn.send(c)); err != nil {
					t.Fatal(err)
				}
				dialer.want(world.Connected)
				return
			}
			var m *release.Mismatch
			if err := dialer.want(world.Refused).Err; !errors.As(err, &m) || m.Release != o.number || strings.Contains(err.Error(), "certificate") {
				t.Error(err)
			}
		})
	}
}
