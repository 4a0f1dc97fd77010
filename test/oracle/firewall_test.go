// SPDX-License-Identifier: Apache-2.0

package oracle

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"tandem/internal/core/drops"
	"tandem/internal/core/firewall"
	"tandem/internal/core/ft"
	"tandem/internal/machine/packet"
)

// rules has values of --allow, and the same for nftables.
var rules = [][2]string{
	{"tcp:80", "tcp dport 80"}, {"tcp:443-45000", "tcp dport 443-45000"}, {"udp:80", "udp dport 80"}, {"udp:67-45000", "udp dport 67-45000"},
	{"icmp", "icmp type echo-request accept; icmpv6 type echo-request"}, {"ip:17", "meta l4proto udp"}, {"all", ""},
	{"all,from=192.0.2.0/24", "ip saddr 192.0.2.0/24"}, {"tcp:45000,from=198.51.100.7,from=2001:db8:7::/48", "ip saddr 198.51.100.7 tcp dport 45000 accept; ip6 saddr 2001:db8:7::/48 tcp dport 45000"},
}

// end is the guest or its peer. No port is both a client's and a server's, so a packet shows who has opened its connection.
type end struct {
	*machine
	ip               netip.Addr
	tun, raw         int
	clients, servers []int // ports; nobody listens at the last server's
	listeners, udp   map[int]int
}

func (e *end) address(port int) unix.Sockaddr {
	if e.ip.Is4() {
		return &unix.SockaddrInet4{Addr: e.ip.As4(), Port: port}
	}
	return &unix.SockaddrInet6{Addr: e.ip.As16(), Port: port}
}

func (e *end) family() (family, icmp int) {
	if e.ip.Is4() {
		return unix.AF_INET, unix.IPPROTO_ICMP
	}
	return unix.AF_INET6, unix.IPPROTO_ICMPV6
}

func (e *end) socket(kind, protocol, port int) (fd int) {
	family, _ := e.family()
	e.do(func() { fd = must(unix.Socket(family, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, protocol)) })
	check(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	check(unix.Bind(fd, e.address(port)))
	return fd
}

func newEnd(t *testing.T, ip string, clients, servers []int) *end {
	e := &end{machine: newMachine(t, unix.CLONE_NEWNET), ip: netip.MustParseAddr(ip), clients: clients, servers: servers, listeners: map[int]int{}, udp: map[int]int{}}
	e.tun = e.machine.tun(t, "eth0")
	e.sh(t, "ip address add "+ip+" dev eth0 nodad", "ip route add default dev eth0", "ip -6 route add default dev eth0")
	_, icmp := e.family()
	e.raw = e.socket(unix.SOCK_RAW, icmp, 0)
	for _, port := range servers[:len(servers)-1] {
		e.listeners[port], e.udp[port] = e.socket(unix.SOCK_STREAM, 0, port), e.socket(unix.SOCK_DGRAM, 0, port)
		check(unix.Listen(e.listeners[port], 100))
	}
	for _, port := range clients {
		e.udp[port] = e.socket(unix.SOCK_DGRAM, 0, port)
	}
	return e
}

// verdict is that of Linux.
type verdict string

const (
	dropped      verdict = "drops"
	byRule       verdict = "admits by a rule"
	byConnection verdict = "admits by its connection"
	markedHops           = 7 // how the router marks that
)

// duel shows each packet between a guest and its peer to a firewall, and to a router with nftables.
type duel struct {
	*testing.T
	*rand.Rand
	guest, peer     *end
	router          *machine
	inside, outside int // the router's devices
	wall            firewall.Firewall
	now             ft.Time

	sockets  []int // of TCP
	heard    []heard
	turned   map[flow]ft.Time // the guest's exchanges that the peer may have started again with a late answer
	used     map[flow]ft.Time
	first    packet.IP // the first fragment of the peer's packet
	admitted bool      // all its fragments so far
	story    []string
	seen     map[string]int
}

// heard is a datagram that a server may answer.
type heard struct {
	by   *end
	fd   int
	from unix.Sockaddr
	at   ft.Time
}

type flow struct {
	protocol            byte
	guestPort, peerPort uint16
}

func (d *duel) tell(a ...any) { d.story = append(d.story, strings.TrimSpace(fmt.Sprintln(a...))) }

func choose[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

func (d *duel) changeRules() {
	var ours, theirs []string
	for range d.IntN(3) {
		r := choose(d.Rand, rules...)
		ours, theirs = append(ours, r[0]), append(theirs, r[1]+" accept;")
	}
	if len(ours) == 0 {
		theirs = []string{"accept;"}
	}
	d.tell("rules", ours)
	d.wall.SetRules(must(firewall.ParseRules(ours)))
	d.router.sh(d.T, fmt.Sprintf(`nft 'table inet t { chain c { type filter hook forward priority 0; policy drop; }; }; flush chain inet t c
		table inet t { chain c { iifname inside accept; %s ct state established,related ip ttl set %d accept; ct state established,related ip6 hoplimit set %[2]d accept; }; }'`,
		strings.Join(theirs, " "), markedHops))
}

// expired matches the connections that do not outlast a pause.
type expired uint32

func (pause expired) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	return f.TimeOut <= uint32(pause)
}

// pause lets time pass for both firewalls.
func (d *duel) pause(seconds uint32) {
	d.tell("pause", seconds)
	d.now += ft.Time(seconds) * ft.Second
	family, _ := d.guest.family()
	d.router.do(func() {
		must(netlink.ConntrackDeleteFilters(netlink.ConntrackTable, netlink.InetFamily(family), expired(seconds)))
		for _, f := range must(netlink.ConntrackTableList(netlink.ConntrackTable, netlink.InetFamily(family))) {
			f.TimeOut, f.ProtoInfo = max(f.TimeOut, seconds)-seconds, nil
			_ = netlink.ConntrackUpdate(netlink.ConntrackTable, netlink.InetFamily(family), f) // the library can't name a ping, so none outlasts a pause
		}
	})
}

// step lets a program do something. The calls may fail like any program's.
func (d *duel) step() {
	from, to := d.guest, d.peer
	if d.IntN(2) == 0 {
		from, to = to, from
	}
	port, target, data := choose(d.Rand, from.clients...), choose(d.Rand, to.servers...), make([]byte, choose(d.Rand, 10, 4000))
	if from == d.peer && d.IntN(5) == 0 {
		target = choose(d.Rand, to.clients...)
	}
	switch n := d.IntN(20); {
	case n < 1:
		d.changeRules()
	case n < 3:
		d.pause(choose[uint32](d.Rand, 40, 90, 600, 7200))
	case n < 4:
		d.tell(from.ip, "pings")
		_, icmp := from.family()
		request := []byte{map[bool]byte{true: 8, false: 128}[from.ip.Is4()], 4: byte(from.clients[0] >> 8), byte(from.clients[0]), 7: 1}
		_ = unix.Sendto(from.raw, packet.Message{From: from.ip, To: to.ip, Protocol: byte(icmp), Payload: request}.Checksummed(), 0, to.address(0))
	case n < 7:
		d.tell(from.ip, "sends a datagram", port, target, len(data))
		_ = unix.Sendto(from.udp[port], data, 0, to.address(target))
	case n < 10 && len(d.heard) > 0:
		// After a long silence, a guest's answer begins a new exchange.
		if h := choose(d.Rand, d.heard[max(0, len(d.heard)-4):]...); h.by == d.peer || d.now-h.at < 100*ft.Second {
			d.tell(h.by.ip, "answers", len(data))
			_ = unix.Sendto(h.fd, data, 0, h.from)
		}
	case n < 13 || len(d.sockets) == 0:
		fd := from.socket(unix.SOCK_STREAM, 0, port)
		d.tell(from.ip, "connects", port, target, "as", fd, unix.Connect(fd, to.address(target)))
		d.sockets = append(d.sockets, fd)
	default:
		d.useSocket(len(d.sockets)-1-d.IntN(min(8, len(d.sockets))), data)
	}
}

func (d *duel) useSocket(at int, data []byte) {
	fd, what := d.sockets[at], choose(d.Rand, "sends", "sends", "sends", "sends", "half-closes", "half-closes", "closes", "resets", "vanishes")
	switch d.tell(fd, what); what {
	case "sends":
		_ = unix.Send(fd, data, unix.MSG_NOSIGNAL)
		return
	case "half-closes":
		_ = unix.Shutdown(fd, unix.SHUT_WR)
		return
	case "resets":
		check(unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}))
	case "vanishes":
		vanish(fd)
	}
	check(unix.Close(fd))
	d.sockets = slices.Delete(d.sockets, at, at+1)
}

// next returns the next unicast packet of a device. The kernel handles a packet while it is written, so its answers are there by then.
func next(fd int) (p packet.IP, ok bool) {
	for {
		b := make([]byte, 2000)
		n, err := unix.Read(fd, b)
		if err != nil {
			return p, false
		}
		if p, _ = packet.ParseIP(b[:n]); p.To.IsGlobalUnicast() {
			p.SkipExtension()
			return p, true
		}
	}
}

func frameOf(p packet.IP) []byte {
	return packet.Ethernet([6]byte{}, [6]byte{}, packet.TypeOf(p.To), p.Bytes)
}

// settle carries packets until there are none, and then lets the servers take what has come.
func (d *duel) settle() {
	for {
		if p, ok := next(d.guest.tun); ok {
			d.wall.Sent(0, frameOf(p), d.now)
			if f, isError := flowOf(p, true); p.Offset == 0 && !isError {
				if d.used[f] = d.now; d.now-d.turned[f] > 300*ft.Second {
					delete(d.turned, f)
				} else if d.turned[f] > 0 {
					d.turned[f] = d.now
				}
			}
			must(unix.Write(d.inside, p.Bytes))
			must(unix.Write(d.peer.tun, p.Bytes))
			for ok {
				_, ok = next(d.outside)
			}
		} else if p, ok := next(d.peer.tun); ok {
			d.judge(p)
		} else {
			break
		}
	}
	for _, e := range []*end{d.guest, d.peer} {
		for _, port := range e.servers[:len(e.servers)-1] {
			if fd, _, err := unix.Accept4(e.listeners[port], unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC); err == nil {
				d.tell(e.ip, "accepts", port, "as", fd)
				d.sockets = append(d.sockets, fd)
			}
			if _, from, err := unix.Recvfrom(e.udp[port], make([]byte, 1), 0); err == nil {
				d.heard = append(d.heard, heard{e, e.udp[port], from, d.now})
			}
		}
	}
}

// flowOf returns the connection of a packet, or of the one that an ICMP error quotes. A ping has its identifier for both ports.
func flowOf(p packet.IP, fromGuest bool) (f flow, isError bool) {
	if p.Offset > 0 {
		return f, false
	}
	b := p.Bytes[p.Start:]
	switch f.protocol = p.Protocol; {
	case p.Protocol == packet.TCP, p.Protocol == packet.UDP:
		if f.guestPort, f.peerPort = packet.Ports(b); !fromGuest {
			f.guestPort, f.peerPort = f.peerPort, f.guestPort
		}
	case slices.Contains([]byte{0, 8, 128, 129}, b[0]):
		f.guestPort, _ = packet.Ports(b[4:])
		f.peerPort = f.guestPort
	default:
		quote, _ := packet.ParseIP(b[8:])
		quote.SkipExtension()
		f, _ = flowOf(quote, !fromGuest)
		return f, true
	}
	return f, false
}

// judge compares the verdicts on a packet of the peer. The guest gets what the firewall admits.
func (d *duel) judge(p packet.IP) {
	if p.Offset == 0 {
		d.first, d.admitted = p, true
	}
	must(unix.Write(d.outside, p.Bytes))
	if d.wall.Admits(0, frameOf(p), d.now, new(drops.Counter)) {
		must(unix.Write(d.guest.tun, p.Bytes))
	} else {
		d.admitted = false
	}
	if p.More {
		return
	}
	linux := dropped
	for out, ok := next(d.inside); ok; out, ok = next(d.inside) {
		if linux = byRule; out.Hops == markedHops {
			linux = byConnection
		}
	}
	f, isError := flowOf(d.first, false)
	isOwn := slices.Contains(d.peer.servers, int(f.peerPort)) || int(f.peerPort) == d.guest.clients[0]
	last, wasUsed := d.used[f]
	want := linux != dropped
	if linux == byRule && isOwn && f.protocol == packet.UDP && (d.now-last > 120*ft.Second || d.turned[f] > 0) {
		d.turned[f] = d.now
	}
	switch {
	case linux == byConnection && d.turned[f] > 0:
		want = d.admitted
	case linux == byConnection && !isOwn: // a client is cut off with its rule
		want = isError && d.admitted
	case linux == dropped && isOwn && wasUsed && (f.protocol == packet.TCP || d.now-last <= 300*ft.Second): // the firewall remembers longer
		want = d.admitted
	}
	if d.admitted && !isError {
		d.used[f] = d.now
	}
	if d.seen[fmt.Sprint(linux, d.admitted)]++; d.admitted != want {
		d.Fatalf("Linux %s %+v (ICMP error: %v), and the firewall's verdict is %v, after:\n%s", linux, f, isError, d.admitted, strings.Join(d.story, "\n"))
	}
}

// The firewall admits what nftables does with the same rules and connection tracking, for both IP versions.
func TestFirewall(t *testing.T) {
	if !isolated(t, "nft") {
		return
	}
	seen := map[string]int{}
	for seed := range seeds(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			ips := [][2]string{{"203.0.113.50", "198.51.100.7"}, {"2001:db8::50", "2001:db8:7::7"}}[seed%2]
			d := &duel{T: t, Rand: rand.New(rand.NewPCG(seed, 1)), router: newMachine(t, unix.CLONE_NEWNET), used: map[flow]ft.Time{}, turned: map[flow]ft.Time{}, seen: seen,
				guest: newEnd(t, ips[0], []int{800, 20000, 40000}, []int{67, 80, 443, 45000, 9}), peer: newEnd(t, ips[1], []int{68, 50000}, []int{53, 2049, 7})}
			d.inside, d.outside = d.router.tun(t, "inside"), d.router.tun(t, "outside")
			d.router.sh(t, "echo 1 | tee /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv6/conf/all/forwarding", "ip route add "+ips[0]+" dev inside", "ip route add "+ips[1]+" dev outside")
			d.changeRules()
			for range 400 {
				d.step()
				d.settle()
			}
		})
	}
	for _, outcome := range []string{fmt.Sprint(dropped, false), fmt.Sprint(byRule, true), fmt.Sprint(byConnection, true), fmt.Sprint(byConnection, false)} {
		if seen[outcome] < 50 {
			t.Errorf("the scenarios have too few of some outcome: %v", seen)
		}
	}
}
