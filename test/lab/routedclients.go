// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// Conversation is a connection that a guest has opened to the world, and on which it sends back what it gets.
type Conversation struct {
	lab    *Lab
	rounds atomic.Int64
	failed atomic.Pointer[error]
}

// Converse has a guest connect to an address of the world. Each round fills several packets in both directions.
func (l *Lab) Converse(guest *Console, world string) *Conversation {
	l.T.Helper()
	var listener net.Listener
	l.Must(l.Inside(World, func() (err error) { listener, err = net.Listen("tcp", net.JoinHostPort(world, "0")); return err }))
	defer listener.Close()
	defer time.AfterFunc(Patience, func() { listener.Close() }).Stop()
	guest.TypeLine(fmt.Sprintf("nc %s %d -e cat &", world, netip.MustParseAddrPort(listener.Addr().String()).Port()))
	conn, err := listener.Accept()
	if err != nil {
		l.Fatalf("the guest does not connect to %s: %v\n%s", world, err, guest.Tail())
	}
	c := &Conversation{lab: l}
	var talking sync.WaitGroup
	talking.Go(func() { c.failed.Store(new(c.talk(conn))) })
	l.T.Cleanup(func() { conn.Close(); talking.Wait() })
	return c
}

func (c *Conversation) talk(conn net.Conn) error {
	for ; ; c.rounds.Add(1) {
		sent := bytes.Repeat(fmt.Appendf(nil, "%8d", c.rounds.Load()), 1000)
		got := make([]byte, len(sent))
		if _, err := conn.Write(sent); err != nil {
			return err
		}
		if _, err := io.ReadFull(conn, got); err != nil {
			return err
		}
		if !bytes.Equal(got, sent) {
			return fmt.Errorf("round %d has come back changed", c.rounds.Load())
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// GoesOn waits for some more rounds.
func (c *Conversation) GoesOn(when string) {
	c.lab.T.Helper()
	before := c.rounds.Load()
	c.lab.Until(when+", the guest's connection goes on", 3*time.Minute, func() bool {
		if err := c.failed.Load(); err != nil {
			c.lab.Fatalf("%s, the guest's connection has ended: %v", when, *err)
		}
		return c.rounds.Load() > before+2
	})
}

// WriterGoesOn waits until a writer has had some more answers.
func (l *Lab) WriterGoesOn(w *Writer, when string) {
	l.T.Helper()
	before := w.Answers()
	l.Until(when+", the client is served", 3*time.Minute, func() bool {
		if err := w.Failed(); err != nil {
			l.Fatalf("%s, the client has failed: %v", when, err)
		}
		return w.Answers() > before+2
	})
}

// maxUnanswered is how many pings may be under way. A busy machine delays them and then delivers them all at once, so they must fit
// into a tap's queue, and their answers into the test's own socket.
const maxUnanswered = 400

// listenForPings opens a socket in the world that has room for maxUnanswered answers.
func (l *Lab) listenForPings(network, address string) (conn net.PacketConn) {
	roomy := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		closed := c.Control(func(fd uintptr) {
			err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, maxUnanswered*8<<10)
		})
		return errors.Join(closed, err)
	}}
	l.Must(l.Inside(World, func() (err error) { conn, err = roomy.ListenPacket(l.T.Context(), network, address); return err }))
	return conn
}

// LosesNoPing sends 100 full-sized pings a second from the world while something happens, and checks that each is answered.
func (l *Lab) LosesNoPing(address, what string, happen func()) {
	l.T.Helper()
	to := netip.MustParseAddr(address)
	network, from, request, size := "ip4:icmp", WorldAddress, icmp.Type(ipv4.ICMPTypeEcho), 1472
	if to.Is6() {
		network, from, request, size = "ip6:ipv6-icmp", WorldAddress6, ipv6.ICMPTypeEchoRequest, 1452
	}
	conn := l.listenForPings(network, from)
	var waiting sync.Map
	var answered atomic.Int64
	var stop atomic.Bool
	var sending, receiving sync.WaitGroup
	defer receiving.Wait()
	defer conn.Close()
	defer sending.Wait()
	defer stop.Store(true)
	sending.Go(func() {
		for number := 0; !stop.Load(); time.Sleep(10 * time.Millisecond) {
			if int64(number)-answered.Load() >= maxUnanswered {
				continue
			}
			waiting.Store(number, time.Now())
			_, _ = conn.WriteTo(Must((&icmp.Message{Type: request, Body: &icmp.Echo{ID: 1, Seq: number, Data: make([]byte, size)}}).Marshal(nil)), &net.IPAddr{IP: to.AsSlice()})
			number++
		}
	})
	receiving.Go(func() {
		for b := make([]byte, 2000); ; {
			n, _, err := conn.ReadFrom(b)
			if err != nil {
				return
			}
			if m, err := icmp.ParseMessage(request.Protocol(), b[:n]); err == nil && m.Type != request {
				if echo, is := m.Body.(*icmp.Echo); is {
					if _, first := waiting.LoadAndDelete(echo.Seq); first {
						answered.Add(1)
					}
				}
			}
		}
	})
	happen()
	stop.Store(true)
	sending.Wait()
	var lost []string
	if !Eventually(20*time.Second, 50*time.Millisecond, func() bool {
		lost = nil
		for number, sent := range waiting.Range {
			lost = append(lost, fmt.Sprintf("%v at %s", number, sent.(time.Time).Format("15:04:05.000"))) //nolint:forcetypeassert // only times are stored
		}
		return len(lost) == 0
	}) {
		l.Fatalf("%s has lost %d pings to %s, such as %v", what, len(lost), address, lost[:min(len(lost), 10)])
	}
}
