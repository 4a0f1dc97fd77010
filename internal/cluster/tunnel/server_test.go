// SPDX-License-Identifier: Apache-2.0

package tunnel

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/host/route"
	"tandem/internal/host/tap"
	"tandem/internal/machine/packet"
)

var guestIP, clientIP = netip.MustParseAddr("192.0.2.50"), netip.MustParseAddr("198.51.100.7")

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// narrowSocket drops what is larger than packetSize, and keeps all that it sends.
type narrowSocket struct {
	net.PacketConn
	mu   sync.Mutex
	sent []byte
}

func (s *narrowSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sent = append(s.sent, b...); len(b) > packetSize {
		return len(b), nil
	}
	return s.PacketConn.WriteTo(b, to)
}

// testServer runs a Server on loopback. The test is its daemon, and has the other end of its device.
type testServer struct {
	*testing.T
	Peer
	cfg     Config
	daemon  Process
	socket  *narrowSocket
	filters *os.File
	stop    func()
	ended   error
	paced   bool
}

func newServer(t *testing.T, name string) *testServer {
	s := &testServer{T: t, Peer: Peer{Name: name, Address: netip.MustParseAddrPort("127.0.0.1:0")}, daemon: Process{Dir: t.TempDir()}}
	s.cfg = Config{Self: name, Guests: []Guest{{Range: netip.PrefixFrom(guestIP, 32), Copies: []string{"b"}}}}
	s.newKey()
	s.start()
	return s
}

func (s *testServer) newKey() {
	public, private, _ := ed25519.GenerateKey(nil) // it never fails
	s.cfg.Key, s.Key = private.Seed(), hex.EncodeToString(public)
}

func (s *testServer) start() {
	pair := must(unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0))
	s.filters, s.socket = os.NewFile(uintptr(pair[0]), "filters"), &narrowSocket{PacketConn: must(net.ListenPacket("udp", s.Address.String()))}
	s.Address = netip.MustParseAddrPort(s.socket.LocalAddr().String())
	server := &Server{Device: os.NewFile(uintptr(pair[1]), "device"), Socket: s.socket, Control: must(net.Listen("unix", s.daemon.file("sock")))}
	if udp, _ := s.socket.PacketConn.(*net.UDPConn); s.paced {
		server.Socket = pace(udp)
		_ = unix.SetsockoptInt(pair[0], unix.SOL_SOCKET, unix.SO_SNDBUF, socketBuffer) // a smaller one makes the burst shorter
		_ = unix.SetsockoptInt(pair[1], unix.SOL_SOCKET, unix.SO_SNDBUF, socketBuffer)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done, filters := make(chan error), s.filters
	go func() { done <- server.Run(ctx) }()
	s.stop = sync.OnceFunc(func() {
		cancel()
		if s.ended = <-done; !errors.Is(s.ended, context.Canceled) && !errors.Is(s.ended, errRemoved) {
			s.Error(s.ended)
		}
		filters.Close()
	})
	s.Cleanup(s.stop)
}

func (s *testServer) knows(peers ...Peer) {
	s.cfg.Peers = peers
	must(s.daemon.ask(&s.cfg))
}

func frameFor(to netip.Addr, port uint16, text string, size int) []byte {
	d := packet.Datagram{From: netip.AddrPortFrom(clientIP, port), To: netip.AddrPortFrom(to, 9), Data: bytes.Repeat([]byte(text), size)[:size]}
	return append(make([]byte, tap.HeaderLen), d.Frame(route.GatewayMAC, [6]byte{2})...)
}

func (s *testServer) next(wait time.Duration) []byte {
	frame := make([]byte, MaxFrame)
	_ = s.filters.SetReadDeadline(time.Now().Add(wait))
	n, _ := s.filters.Read(frame) // there may be none
	return frame[:n]
}

func samePacket(a, b []byte) bool {
	const at = tap.HeaderLen + packet.EthernetLen
	return len(a) == len(b) && bytes.Equal(a[at:], b[at:])
}

// reaches sends a frame until it arrives.
func (s *testServer) reaches(to *testServer, text string, size int) {
	s.Helper()
	frame := frameFor(guestIP, 1, text, size)
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		must(s.filters.Write(frame))
		for got := to.next(100 * time.Millisecond); len(got) > 0; got = to.next(100 * time.Millisecond) {
			if samePacket(got, frame) {
				return
			}
		}
	}
	s.Fatalf("%d bytes do not arrive %s", size, text)
}

func newPair(t *testing.T) (a, b *testServer) {
	t.Parallel()
	a, b = newServer(t, "a"), newServer(t, "b")
	a.knows(b.Peer)
	b.knows(a.Peer)
	a.reaches(b, "at first", 100)
	return a, b
}

// Frames of any size arrive whole and encrypted, even on the narrowest path.
func TestSizes(t *testing.T) {
	a, b := newPair(t)
	for _, size := range []int{1, maxDatagram - 60, maxDatagram, 1472, 9000, 65507} {
		a.reaches(b, "a secret", size)
	}
	if a.stop(); bytes.Contains(a.socket.sent, []byte("a secret")) {
		t.Error("a frame has left unencrypted")
	}
}

// A flow's small frame stays behind its large one, and no other flow's frame waits for them.
func TestOrder(t *testing.T) {
	l, large := newLink(nil, Peer{}), frameFor(guestIP, 1, "x", 60000)
	port := uint16(2)
	for laneOf(frameFor(guestIP, port, "x", 1)) == laneOf(large) {
		port++
	}
	tail, small, medium := frameFor(guestIP, 1, "x", 10), frameFor(guestIP, port, "x", 10), frameFor(guestIP, port, "x", 1400)
	for _, frame := range [][]byte{large, tail, small, medium} {
		l.send(frame)
	}
	if len(l.datagrams) != 1 || !bytes.Equal(<-l.datagrams, small) || !bytes.HasSuffix(l.lanes[laneOf(large)].waiting, tail) || !bytes.Equal(l.lanes[laneOf(medium)].waiting[4:], medium) {
		t.Error("a frame waits in the wrong place")
	}
}

// A burst of small frames arrives whole.
func TestBurst(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	a, b := newServer(t, "a"), newServer(t, "b")
	for _, s := range []*testServer{a, b} {
		s.stop()
		s.paced = true
		s.start()
	}
	a.knows(b.Peer)
	b.knows(a.Peer)
	a.reaches(b, "at first", 100)
	const burst = 1000
	for range burst {
		must(a.filters.Write(frameFor(guestIP, 1, "x", 1)))
	}
	for n := 0; n < burst; {
		if got := b.next(time.Minute); len(got) == 0 {
			t.Fatalf("only %d frames arrive", n)
		} else if len(got) < 100 {
			n++
		}
	}
}

// The link returns after a restart and after a change of keys. Only one server needs to reach the other's port.
func TestLinkReturns(t *testing.T) {
	a, b := newPair(t)
	b.stop()
	b.start()
	b.knows(a.Peer)
	a.reaches(b, "after a restart", 2000)
	b.newKey()
	b.knows(a.Peer)
	a.knows(Peer{Name: "b", Key: b.Key})
	a.reaches(b, "with a new key", 100)
}

// A server that was removed gets no frames and can send none, although it still has its key. Without a daemon, its tunnel then ends.
func TestStranger(t *testing.T) {
	a, b := newPair(t)
	c := newServer(t, "c")
	c.knows(b.Peer)
	b.knows(c.Peer)
	for slices.Contains(b.daemon.Connected(), "a") {
		time.Sleep(time.Millisecond)
	}
	stranger := frameFor(guestIP, 1, "from the stranger", 200)
	for end := time.Now().Add(time.Minute); time.Now().Before(end); { // it dials meanwhile
		if _, err := a.filters.Write(stranger); err != nil {
			break
		}
		if samePacket(b.next(redialPause), stranger) {
			t.Fatal("the stranger's frame arrives")
		}
	}
	if a.stop(); !errors.Is(a.ended, errRemoved) {
		t.Errorf("the stranger's tunnel ends with %v", a.ended)
	}
	c.reaches(b, "from a member", 100)
}

// Without its daemon, the tunnel also sends to a server that may have got a copy since.
func TestOutdatedTable(t *testing.T) {
	a, b := newPair(t)
	a.cfg.Guests[0].Copies = nil
	a.knows(b.Peer)
	a.reaches(b, "without the daemon", 100)
}
