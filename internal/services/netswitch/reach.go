// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"
)

// Reach connects to a TCP port of a guest through the switch at addr, which is told as to
// Dial. The connection ends in the switch, as those of forwards do: it outlives a failover.
func Reach(ctx context.Context, addr string, guest netip.AddrPort) (net.Conn, error) {
	if !guest.Addr().Is4() {
		return nil, fmt.Errorf("%v: a switch carries IPv4 only", guest)
	}
	c, _, err := request(ctx, addr, appendReach(nil, guest))
	return c, err
}

// request connects to a switch, and has it answer one message.
func request(ctx context.Context, addr string, message []byte) (_ net.Conn, a answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout+inwardTimeout)
	defer cancel()
	dial, err := dialer(addr)
	if err != nil {
		return nil, a, fmt.Errorf("switch %s: %w", addr, err)
	}
	c, err := dial(ctx)
	if err != nil {
		return nil, a, fmt.Errorf("switch %s: %w", addr, err)
	}
	stop := context.AfterFunc(ctx, func() { c.Close() })
	if a, err = ask(c, message); err == nil && stop() {
		return c, a, nil
	}
	c.Close()
	return nil, a, fmt.Errorf("switch %s: %w", addr, errors.Join(err, ctx.Err()))
}

// ask leaves all that follows the answer in the connection.
func ask(c net.Conn, message []byte) (a answer, err error) {
	if _, err := c.Write(message); err != nil {
		return a, err
	}
	b := make([]byte, lengthSize, lengthSize+1+9+maxReason)
	if _, err := io.ReadFull(c, b); err != nil {
		return a, fmt.Errorf("it does not answer (%w): the switch must run this release of tandem", err)
	}
	n := int(le.Uint32(b))
	if n < 1 || n > cap(b)-lengthSize {
		return a, errors.New("this is not a tandem switch")
	}
	b = b[:n]
	if _, err := io.ReadFull(c, b); err != nil {
		return a, err
	}
	a, err = parseAnswer(b[1:])
	if err == nil && a.status != statusDone {
		err = errors.New(a.reason)
	}
	return a, err
}

func appendReach(b []byte, guest netip.AddrPort) []byte {
	start, ip := len(b), guest.Addr().As4()
	b = append(begin(b, messageReach), magic...)
	b = le.AppendUint16(b, protocolVersion)
	return end(le.AppendUint16(append(b, ip[:]...), guest.Port()), start)
}

func parseReach(b []byte) (guest netip.AddrPort, err error) {
	if len(b) != 12 || string(b[:4]) != magic || le.Uint16(b[4:]) != protocolVersion {
		return guest, errors.New("malformed request for a guest's port: use the same tandem release for the client and the switch")
	}
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(b[6:10])), le.Uint16(b[10:])), nil
}

// serveReach answers who wants to talk to a guest.
func (s *Server) serveReach(conn net.Conn, question []byte) {
	guest, err := parseReach(question)
	if guest == pingAddress {
		_, _ = conn.Write(appendAnswer(nil, answer{})) // if it is lost, the ping fails
		return
	}
	if err == nil {
		conn.SetDeadline(time.Now().Add(inwardTimeout + helloTimeout))
		err = s.reach(conn, guest)
	}
	if err != nil {
		s.cfg.Log.Info("switch: can't reach a guest's port", "guest", guest.String(), "err", err)
		conn.Write(appendAnswer(nil, answer{0, statusRefused, err.Error()}))
	}
}

// reach joins a connection to a guest's port; an error is one before that.
func (s *Server) reach(conn net.Conn, guest netip.AddrPort) error {
	g := s.gateway
	host, ok := conn.(stream)
	if !ok {
		return errors.New("this kind of connection can't be closed in one direction: use TCP or a Unix socket")
	}
	if !s.cfg.station(guest.Addr()) || guest.Addr() == s.cfg.Gateway || guest.Addr() == s.cfg.HostAlias {
		return fmt.Errorf("%v is not a guest's address in %v", guest.Addr(), s.cfg.Subnet)
	}
	if !take(g.tcp) {
		return errors.New("too many connections: close some")
	}
	defer give(g.tcp)
	c, err := g.dialGuest(guest)
	if err != nil {
		return fmt.Errorf("%v does not answer: %w", guest, err)
	}
	conn.SetDeadline(time.Time{})
	conn.Write(appendAnswer(nil, answer{})) // join finds out if it is gone
	g.join(host, c)
	return nil
}
