// SPDX-License-Identifier: Apache-2.0

package oracle

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/drops"
	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
	"tandem/internal/services/netswitch"
)

// patience is how long a test waits for what must come. It is less than a TIME-WAIT.
const patience = 50 * time.Second

var (
	worldIP    = netip.MustParseAddr("198.51.100.7")
	resolverIP = netip.MustParseAddr("169.254.0.53")
)

// site is a server, which the test's own network namespace stands for, with a peer in the world and two guests.
type site struct {
	server, world *machine
	masqueraded   *machine // a guest behind Linux's NAT
	ours          *machine // one behind the outlet of a private card

	mu      sync.Mutex
	dropped drops.Counter
}

func newSite(t *testing.T, resolvers ...string) *site {
	const own = unix.CLONE_NEWNET | unix.CLONE_NEWNS
	s := &site{server: newMachine(t, unix.CLONE_NEWNS), world: newMachine(t, own), masqueraded: newMachine(t, own), ours: newMachine(t, own)}
	s.server.sh(t, "ip link set lo up", "echo 1 >/proc/sys/net/ipv4/ip_forward",
		fmt.Sprint("ip link add uplink up type veth peer name eth0 netns ", s.world.id), "ip address add 198.51.100.1/24 dev uplink",
		fmt.Sprint("ip link add guest up type veth peer name eth0 netns ", s.masqueraded.id), "ip address add 10.237.0.3/31 dev guest",
		"nft 'table ip t { chain c { type nat hook postrouting priority 100; ip saddr 10.237.0.2 masquerade; }; }'")
	s.world.sh(t, "ip link set eth0 up", "ip address add 198.51.100.7/24 dev eth0")
	s.masqueraded.sh(t, "ip link set eth0 up", "ip address add 10.237.0.2/31 dev eth0", "ip route add default via 10.237.0.3")
	card := os.NewFile(uintptr(s.ours.tun(t, "eth0")), "card")
	s.ours.sh(t, "ip address add 10.237.0.2 dev eth0", "ip route add default dev eth0", "ip link set eth0 txqueuelen 20000")
	woken := make(chan struct{}, 1)
	outlet := must(netswitch.Outlet{NameServers: []netip.Addr{resolverIP}, MTU: 1500, Allows: func(netip.Addr) bool { return true },
		Directory: func() netswitch.Directory { return netswitch.Directory{Resolvers: resolvers} }}.Open(func() {
		select {
		case woken <- struct{}{}:
		default:
		}
	}))
	outlet.CountDropsIn(&s.dropped)
	go func() {
		for b := make([]byte, 2000); ; {
			outlet.Send(event.Frame{Data: packet.Ethernet([6]byte{2}, [6]byte{2, 5: 1}, packet.TypeIPv4, b[:must(card.Read(b))])})
			outlet.Flush()
		}
	}()
	go func() {
		for range woken {
			s.mu.Lock()
			for f, ok := outlet.Recv(); ok; f, ok = outlet.Recv() {
				vswitch.Segment(f, func(frame []byte) { must(card.Write(frame[packet.EthernetLen:])) })
			}
			s.mu.Unlock()
		}
	}()
	return s
}

func (s *site) listen() (l *net.TCPListener) {
	s.world.do(func() { l = must(net.ListenTCP("tcp4", &net.TCPAddr{IP: worldIP.AsSlice()})) })
	return l
}

// dial connects from a port, or from any if that is 0. It waits until the machine's last connection has left that port.
func (m *machine) dial(port int, to net.Addr) (c *net.TCPConn, err error) {
	d := net.Dialer{Timeout: patience, KeepAlive: -1}
	if port != 0 {
		d.LocalAddr = &net.TCPAddr{Port: port}
	}
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(time.Millisecond) {
		var conn net.Conn
		if m.do(func() { conn, err = d.Dial("tcp4", to.String()) }); !errors.Is(err, unix.EADDRINUSE) {
			c, _ = conn.(*net.TCPConn)
			break
		}
	}
	return c, err
}

// outcome is what a program can tell from an error.
func outcome(err error) string {
	if number, ok := errors.AsType[syscall.Errno](err); ok {
		return number.Error()
	}
	return fmt.Sprint(err)
}

// transfer sends some bytes, and returns what the receiver makes of them.
func transfer(r *rand.Rand, from, to net.Conn, sizes ...int) string {
	sent := make([]byte, choose(r, sizes...))
	must(rand.NewChaCha8([32]byte{byte(r.Uint32())}).Read(sent))
	var writing sync.WaitGroup
	defer writing.Wait()
	writing.Go(func() { _, _ = from.Write(sent) }) // the receiver misses them after an error
	got := make([]byte, len(sent))
	_, err := io.ReadFull(to, got)
	return fmt.Sprint(len(sent), " bytes arrive: ", bytes.Equal(got, sent), " ", outcome(err))
}

// converse uses one TCP connection until it has ended, and reports whether the guest's port is free at once.
func converse(r *rand.Rand, ends [2]*net.TCPConn, note func(...any)) (isFree bool) {
	const guest, peer = 0, 1
	for _, c := range ends {
		defer c.Close()
		check(c.SetDeadline(time.Now().Add(patience)))
	}
	for closed, first := [2]bool{}, -1; ; {
		side := r.IntN(2)
		if closed[side] {
			side = 1 - side
		}
		from, to := ends[side], ends[1-side]
		ending := func() string { _, err := to.Read(make([]byte, 1)); return outcome(err) }
		switch n := r.IntN(10); {
		case closed[side]:
			return first == peer
		case n < 5:
			note(side, transfer(r, from, to, 1, 1400, 300_000))
		case n < 8:
			check(from.CloseWrite())
			note(side, "half-closes:", ending())
			if closed[side] = true; first < 0 {
				first = side
			}
		case n < 9 || side == guest || closed[guest]:
			check(errors.Join(from.SetLinger(0), from.Close()))
			note(side, "resets:", ending())
			return first < 0
		default:
			check(errors.Join(must(from.SyscallConn()).Control(func(fd uintptr) { vanish(int(fd)) }), from.Close()))
			must(to.Write([]byte("anybody there?")))
			note(side, "vanishes:", ending())
			return true
		}
	}
}

// transcript returns what the programs of a guest and of its peer see in a scenario.
func (s *site) transcript(guest *machine, seed uint64) (lines []string) {
	r, listener, nobody := rand.New(rand.NewPCG(seed, 2)), s.listen(), s.listen()
	defer listener.Close()
	nobody.Close()
	note := func(a ...any) { lines = append(lines, fmt.Sprintln(a...)) }
	for port, n := 1024+int(seed)*100, 0; n < 40; n++ {
		switch r.IntN(6) {
		case 0:
			_, err := guest.dial(0, nobody.Addr())
			note("a closed port:", outcome(err))
		case 1:
			s.exchangeDatagrams(r, guest, note)
		default:
			c, err := guest.dial(port, listener.Addr())
			if note("connects from", port, outcome(err)); err != nil {
				return lines
			}
			accepted := must(listener.AcceptTCP())
			note("the peer sees", must(netip.ParseAddrPort(accepted.RemoteAddr().String())).Addr())
			if !converse(r, [2]*net.TCPConn{c, accepted}, note) {
				port++
			}
		}
	}
	return lines
}

// exchangeDatagrams also sends some that are cut into fragments.
func (s *site) exchangeDatagrams(r *rand.Rand, guest *machine, note func(...any)) {
	var server *net.UDPConn
	var client net.Conn
	s.world.do(func() { server = must(net.ListenUDP("udp4", &net.UDPAddr{IP: worldIP.AsSlice()})) })
	guest.do(func() { client = must(net.Dial("udp4", server.LocalAddr().String())) })
	defer server.Close()
	defer client.Close()
	check(errors.Join(server.SetDeadline(time.Now().Add(patience)), client.SetDeadline(time.Now().Add(patience))))
	senders, b := map[netip.AddrPort]bool{}, make([]byte, 1<<16)
	for range 3 {
		must(client.Write(b[:choose(r, 0, 1, 1472, 1473, 20_000)]))
		n, from, err := server.ReadFromUDPAddrPort(b)
		senders[from] = true
		note("a datagram has", n, "bytes from", from.Addr(), "and port number", len(senders), outcome(err))
		_, _ = server.WriteToUDPAddrPort(b[:choose(r, 0, 1, 1472, 1473, 20_000)], from) // the guest misses it after an error
		n, err = client.Read(b)
		note("its answer has", n, outcome(err))
	}
}

// Programs see the same through the NAT as through Linux's.
func TestNAT(t *testing.T) {
	if !isolated(t, "nft") {
		return
	}
	s := newSite(t)
	for seed := range seeds(10) {
		want, got := s.transcript(s.masqueraded, seed), s.transcript(s.ours, seed)
		if !slices.Equal(got, want) || len(want) < 40 {
			t.Fatalf("with seed %d, Linux gives\n%s\nand the NAT\n%s", seed, want, got)
		}
	}
}
