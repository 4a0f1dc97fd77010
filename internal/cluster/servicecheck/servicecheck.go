// SPDX-License-Identifier: Apache-2.0

// Package servicecheck runs an operator's health check against a service in a guest, and judges the answer.
//
// The answer is hostile. Its size and its time are bounded, and no error quotes it, so a check shows nobody what the guest holds.
// The caller makes all connections, so nothing that the guest answers can lead a check to another machine.
//
// # Why does a check not go through a router?
//
// A guest chooses its own addresses, and a token for some VMs chooses the text that a check sends. Through a router,
// nothing shows which machine gets that text, so a host would carry it into any network that the host can reach. In the
// guest's subnet, the neighbour table shows it. A command through the agent serves all other sites. It is a setting of
// its own, so that the rights for settings need not look into a value.
package servicecheck

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"tandem/internal/cluster/vmspec"
)

// maxAnswer is how many bytes of an answer are read.
const maxAnswer = 64 << 10

// Dial connects to the port of the check in the guest. The network is tcp or udp.
type Dial func(ctx context.Context, network string) (net.Conn, error)

// Failure is the error of a check that has reached the guest. Other errors say only that nothing was heard.
type Failure string

func (f Failure) Error() string { return string(f) }

// ErrCertificate marks the Failure of a service whose certificate no client accepts. No reboot helps that.
var ErrCertificate = errors.New("its certificate")

// ErrSilent says that nothing has answered in time.
var ErrSilent = errors.New("nothing answers")

// ErrNoUDP is returned by a Dial that carries only TCP.
var ErrNoUDP = errors.New("only TCP reaches the guest")

// errTruncated says that a DNS question must be repeated over TCP (RFC 7766, §5).
var errTruncated = errors.New("the answer is truncated")

// Run makes a check of any protocol but vmspec.Command.
func Run(ctx context.Context, c vmspec.ServiceCheck, dial Dial) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	if c.Protocol == vmspec.DNS {
		if err := runOver(ctx, "udp", c, dial); !errors.Is(err, ErrNoUDP) && !errors.Is(err, errTruncated) {
			return err
		}
	}
	return runOver(ctx, "tcp", c, dial)
}

// RunFromLowPort is Run for a Dial that uses privileged ports. Some DNS servers ignore datagrams from those, as Knot Resolver does.
// So if a datagram has no answer after half the time, an answer over TCP counts too.
func RunFromLowPort(ctx context.Context, c vmspec.ServiceCheck, dial Dial) error {
	if c.Protocol != vmspec.DNS {
		return Run(ctx, c, dial)
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	overTCP := make(chan error, 1)
	second := time.AfterFunc(c.Timeout/2, func() { overTCP <- runOver(ctx, "tcp", c, dial) })
	err := Run(ctx, c, dial)
	if !second.Stop() && errors.Is(err, ErrSilent) && <-overTCP == nil {
		return nil
	}
	return err
}

func runOver(ctx context.Context, network string, c vmspec.ServiceCheck, dial Dial) error {
	conn, err := dial(ctx, network)
	if err != nil {
		return classify(err, ErrSilent)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()

	switch c.Protocol {
	case vmspec.HTTP, vmspec.HTTPS:
		err = askHTTP(conn, c)
	case vmspec.DNS:
		err = askDNS(conn, c, network == "tcp")
	default:
		err = askTCP(conn, c)
	}
	if network == "udp" {
		return classify(err, ErrSilent)
	}
	err = classify(err, Failure(fmt.Sprintf("it accepts the connection, but does not give the answer within %v", c.Timeout)))
	if _, known := errors.AsType[Failure](err); err != nil && !known {
		return Failure(fmt.Sprintf("it closes the connection, or does not speak %s", strings.ToUpper(string(c.Protocol))))
	}
	return err
}

// classify replaces the errors of the network, whose texts have port numbers that change.
func classify(err, timeout error) error {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return Failure("the port refuses connections")
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, syscall.EHOSTUNREACH):
		return timeout
	}
	return err
}

func askTCP(conn net.Conn, c vmspec.ServiceCheck) error {
	if _, err := io.WriteString(conn, c.Send); err != nil {
		return err
	}
	return expect(conn, c.Expect)
}

// expect reads until a text has arrived.
func expect(r io.Reader, text string) error {
	answer := make([]byte, 0, maxAnswer)
	for !bytes.Contains(answer, []byte(text)) {
		n, err := r.Read(answer[len(answer):cap(answer)])
		answer = answer[:len(answer)+n]
		switch {
		case bytes.Contains(answer, []byte(text)):
		case len(answer) == maxAnswer, err != nil && len(answer) > 0, errors.Is(err, io.EOF):
			return Failure(fmt.Sprintf("the answer lacks %.40q", text))
		case err != nil:
			return err
		}
	}
	return nil
}

// askHTTP makes one request on a connection. It uses no http.Client, which could follow a redirect or a proxy.
func askHTTP(conn net.Conn, c vmspec.ServiceCheck) error {
	if c.Protocol == vmspec.HTTPS {
		// The certificate is for the clients' name, and often from a private CA. Only its dates mean the same to every client.
		conn = tls.Client(conn, &tls.Config{ServerName: c.Host, InsecureSkipVerify: true, VerifyConnection: checkDates})
	}
	target, err := url.ParseRequestURI(c.Path)
	if err != nil {
		return err
	}
	req := &http.Request{Method: http.MethodGet, URL: target, Close: true, Header: http.Header{"User-Agent": {"tandem-check"}}}
	req.Host = cmp.Or(c.Host, conn.RemoteAddr().String())
	if err := req.Write(conn); err != nil {
		return err
	}
	answer := bufio.NewReader(io.LimitReader(conn, 2*maxAnswer)) // for the header and the body
	resp, err := http.ReadResponse(answer, req)
	for err == nil && resp.StatusCode < http.StatusOK { // such as early hints
		resp, err = http.ReadResponse(answer, req)
	}
	switch {
	case err != nil:
		return err
	case c.Status != 0 && resp.StatusCode != c.Status:
		return Failure(fmt.Sprintf("the status is %d, not %d", resp.StatusCode, c.Status))
	case c.Status == 0 && resp.StatusCode >= http.StatusBadRequest:
		return Failure(fmt.Sprintf("the status is %d", resp.StatusCode))
	}
	return expect(resp.Body, c.Expect)
}

func checkDates(s tls.ConnectionState) error {
	switch leaf, now := s.PeerCertificates[0], time.Now(); {
	case now.After(leaf.NotAfter):
		return fmt.Errorf("%w %w", ErrCertificate, Failure("expired on "+leaf.NotAfter.UTC().Format(time.DateOnly)))
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("%w %w", ErrCertificate, Failure("is not valid before "+leaf.NotBefore.UTC().Format(time.DateOnly)))
	}
	return nil
}

// askDNS asks for a name's IPv4 addresses, or for its IPv6 addresses if the check expects one.
func askDNS(conn net.Conn, c vmspec.ServiceCheck, stream bool) error {
	name, err := dnsmessage.NewName(strings.TrimSuffix(c.Query, ".") + ".")
	if err != nil {
		return err
	}
	expected, _ := netip.ParseAddr(c.Expect)
	question := dnsmessage.Question{Name: name, Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}
	if expected.Is6() {
		question.Type = dnsmessage.TypeAAAA
	}
	query := dnsmessage.Message{Header: dnsmessage.Header{ID: uint16(rand.Uint32()), RecursionDesired: true}, Questions: []dnsmessage.Question{question}}
	packet, err := query.Pack()
	if err == nil {
		packet, err = exchange(conn, packet, stream)
	}
	if err != nil {
		return err
	}

	if head, err := new(dnsmessage.Parser).Start(packet); err == nil && head.Truncated && !stream { // it may end inside a record
		return errTruncated
	}
	var answer dnsmessage.Message
	if answer.Unpack(packet) != nil || answer.ID != query.ID || !answer.Response {
		return Failure("the answer is not one of DNS")
	}
	if answer.RCode != dnsmessage.RCodeSuccess {
		return Failure("the answer is " + strings.TrimPrefix(answer.RCode.String(), "RCode"))
	}
	if expected.IsValid() && !slices.ContainsFunc(answer.Answers, func(r dnsmessage.Resource) bool { return addressIn(r) == expected }) {
		return Failure("the answer lacks " + expected.String())
	}
	return nil
}

// exchange sends a DNS message and returns the answer. Over TCP, each has its length before it (RFC 1035, §4.2.2).
func exchange(conn net.Conn, packet []byte, stream bool) ([]byte, error) {
	if stream {
		packet = append(binary.BigEndian.AppendUint16(nil, uint16(len(packet))), packet...)
	}
	if _, err := conn.Write(packet); err != nil {
		return nil, err
	}
	answer := make([]byte, maxAnswer)
	if !stream {
		n, err := conn.Read(answer)
		return answer[:n], err
	}
	if _, err := io.ReadFull(conn, answer[:2]); err != nil {
		return nil, err
	}
	answer = answer[:binary.BigEndian.Uint16(answer)]
	_, err := io.ReadFull(conn, answer)
	return answer, err
}

func addressIn(r dnsmessage.Resource) netip.Addr {
	switch body := r.Body.(type) {
	case *dnsmessage.AResource:
		return netip.AddrFrom4(body.A)
	case *dnsmessage.AAAAResource:
		return netip.AddrFrom16(body.AAAA)
	}
	return netip.Addr{}
}
