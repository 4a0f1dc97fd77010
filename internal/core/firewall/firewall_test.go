// SPDX-License-Identifier: Apache-2.0

package firewall

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"tandem/internal/core/drops"
	"tandem/internal/core/ft"
	"tandem/internal/core/vswitch"
	"tandem/internal/machine/packet"
)

const fragment, destinations = packet.Fragment, packet.Destinations

// family has the addresses of one IP version.
type family struct {
	guest, client, router    string
	icmp, ping, pong, tooBig byte
}

var (
	v4       = family{"192.0.2.50", "198.51.100.7", "203.0.113.1", icmp4, 8, 0, 3}
	v6       = family{"2001:db8::50", "2001:db8:7::7", "2001:db8:1::1", icmp6, 128, 129, 2}
	families = []family{v4, v6}
)

// frame builds one without checksums, which the firewall leaves to the guest.
func frame(from, to string, protocol byte, payload []byte) []byte {
	a, b := netip.MustParseAddr(from), netip.MustParseAddr(to)
	if a.Is4() {
		head := append(be.AppendUint16([]byte{12: 8, 0, 0x45, 0}, uint16(20+len(payload))), 0, 0, 0, 0, 64, protocol, 0, 0)
		return slices.Concat(head, a.AsSlice(), b.AsSlice(), payload)
	}
	head := append(be.AppendUint16([]byte{12: 0x86, 0xdd, 0x60, 0, 0, 0}, uint16(len(payload))), protocol, 64)
	return slices.Concat(head, a.AsSlice(), b.AsSlice(), payload)
}

// ports builds a TCP header, which also passes for one of UDP.
func ports(from, to uint16, flags byte, data string) []byte {
	return slices.Concat(be.AppendUint16(be.AppendUint16(nil, from), to), []byte{8: 5 << 4, flags, 15: 0}, []byte(data))
}

func (v family) in(protocol byte, payload []byte) []byte {
	return frame(v.client, v.guest, protocol, payload)
}
func (v family) out(protocol byte, payload []byte) []byte {
	return frame(v.guest, v.client, protocol, payload)
}

// failure builds a router's ICMP error, which quotes the least that it must.
func (v family) failure(sent []byte) []byte {
	return frame(v.router, v.guest, v.icmp, append([]byte{v.tooBig, 7: 0}, sent[14:len(sent)-12]...))
}

// bench is a primary's firewall, and a backup's that follows it.
type bench struct {
	*Firewall
	t       testing.TB
	backup  *Firewall
	now     ft.Time
	dropped drops.Counter
}

func newBench(t testing.TB, rules ...string) *bench {
	b := &bench{Firewall: new(Firewall), t: t, backup: new(Firewall)}
	b.allow(rules...)
	return b
}

func (b *bench) allow(texts ...string) {
	rules, err := ParseRules(texts)
	if err != nil {
		b.t.Fatal(err)
	}
	b.SetRules(rules)
}

func (b *bench) share(updates [][]byte) {
	for _, u := range updates {
		if err := b.backup.Apply(u, b.now); err != nil {
			b.t.Fatal(err)
		}
	}
}

func (b *bench) sends(f []byte) {
	b.Sent(0, f, b.now)
	b.share(b.Changes())
}

func (b *bench) gets(what string, f []byte, want bool) {
	b.t.Helper()
	if got := b.Admits(0, f, b.now, &b.dropped); got != want {
		b.t.Errorf("%s: admitted is %v, want %v", what, got, want)
	}
	b.share(b.Changes())
}

// failOver continues with the backup, and gives that a new one.
func (b *bench) failOver() {
	b.Firewall, b.backup = b.backup, new(Firewall)
	b.Resume(b.now)
	b.share(b.Whole())
}

// Only what a rule names comes in, in both IP versions and behind VLAN tags.
func TestRules(t *testing.T) {
	for _, v := range families {
		b := newBench(t, "tcp:443", "udp:5000-5002", "tcp:5432,from=web,from="+v.client, "tcp:22,from=nobody", "ip:50")
		b.gets("an allowed port", v.in(tcp, ports(9, 443, syn, "")), true)
		b.gets("that port by UDP", v.in(udp, ports(9, 443, 0, "")), false)
		b.gets("the end of a range", v.in(udp, ports(9, 5002, 0, "")), true)
		b.gets("a port after it", v.in(udp, ports(9, 5003, 0, "")), false)
		b.gets("an allowed sender", v.in(tcp, ports(9, 5432, syn, "")), true)
		b.gets("another sender", frame(v.router, v.guest, tcp, ports(9, 5432, syn, "")), false)
		b.gets("a VM without an address", v.in(tcp, ports(9, 22, syn, "")), false)
		b.gets("an allowed port as the source", v.in(tcp, ports(443, 80, ack, "")), false)
		b.gets("an allowed protocol", v.in(50, make([]byte, 8)), true)
		b.gets("a ping", v.in(v.icmp, []byte{v.ping, 7: 0}), false)
		b.gets("a tagged frame", vswitch.OnVLAN(v.in(tcp, ports(9, 80, syn, "")), 21).Data, false)
		b.gets("an allowed tagged frame", vswitch.OnVLAN(v.in(tcp, ports(9, 443, syn, "")), 21).Data, true)
		b.gets("an error about an answer", v.failure(v.out(tcp, ports(443, 9, ack, ""))), true)
		b.gets("an error about nothing", v.failure(v.out(tcp, ports(444, 9, ack, ""))), false)
		b.allow("icmp")
		b.gets("an allowed ping", v.in(v.icmp, []byte{v.ping, 7: 0}), true)
		b.allow()
		b.gets("anything, without rules", v.in(tcp, ports(9, 80, syn, "")), true)
	}
}

// A guest keeps its addresses behind any rules, and headers hide no port.
func TestUnusualFrames(t *testing.T) {
	b, mac := newBench(t, "tcp:443"), vswitch.MAC{2, 5: 1}
	b.gets("ARP", vswitch.ProbeARP(mac, [4]byte{192, 0, 2, 50}), true)
	b.gets("neighbour discovery", vswitch.AskNeighbor(mac, mac, [16]byte{0x20, 1}), true)
	b.gets("an IGMP query", vswitch.QueryIGMP(mac), true)
	b.gets("an MLD query", vswitch.QueryMLD(mac), true)
	b.gets("a router advertisement from afar", v6.in(icmp6, []byte{134, 15: 0}), false)
	offer := frame(v4.router, "255.255.255.255", udp, ports(67, 68, 0, ""))
	b.gets("an offer that nobody asked for", offer, false)
	b.sends(frame("0.0.0.0", "255.255.255.255", udp, ports(68, 67, 0, "")))
	b.gets("an offer", offer, true)
	for port, want := range map[uint16]bool{443: true, 80: false} {
		b.gets("extension headers", v6.in(destinations, append([]byte{fragment, 8: tcp, 11: 1, 15: 0}, ports(9, port, syn, "")...)), want)
	}
	b.gets("a later fragment", v6.in(fragment, []byte{udp, 2: 4, 15: 0}), true)
	b.gets("a fragment over the flags", v6.in(fragment, []byte{tcp, 3: 8, 15: 0}), false)
	b.gets("a first fragment without ports", v6.in(fragment, []byte{tcp, 3: 1, 7: 0}), false)
	b.gets("another protocol", []byte{12: 0x88, 0xcc, 59: 0}, false)
	var counts []uint64
	for _, total := range b.dropped.Totals() {
		counts = append(counts, total.Packets)
	}
	if last := b.dropped.Totals()[0].Last.String(); !slices.Equal(counts, []uint64{3, 2, 1}) || last != "tcp from [2001:db8:7::7]:9 to [2001:db8::50]:80" {
		t.Errorf("dropped: %v", b.dropped.Totals())
	}
}

// The answers to what the guest has sent come in, also after failovers, and until the connection has been idle too long.
func TestAnswers(t *testing.T) {
	for _, v := range families {
		b := newBench(t, "tcp:443")
		request, query := v.out(tcp, ports(40000, 25, syn, "")), v.out(udp, ports(40000, 53, 0, ""))
		answer, reply, pong := v.in(tcp, ports(25, 40000, ack, "x")), v.in(udp, ports(53, 40000, 0, "")), v.in(v.icmp, []byte{v.pong, 5: 7, 7: 0})
		b.gets("an answer to nothing", answer, false)
		b.sends(request)
		b.sends(query)
		b.sends(v.out(v.icmp, []byte{v.ping, 5: 7, 7: 0}))
		for range 3 {
			b.gets("TCP", answer, true)
			b.gets("UDP", reply, true)
			b.gets("a pong", pong, true)
			b.gets("an error", v.failure(request), true)
			b.gets("a connection the other way", v.in(tcp, ports(25, 40000, syn, "")), false)
			b.gets("another port", v.in(udp, ports(54, 40000, 0, "")), false)
			b.now += 200 * ft.Second
			b.failOver()
		}
		b.now += 3600 * ft.Second
		b.gets("UDP after an hour", reply, false)
		b.gets("TCP after an hour", answer, true)
		b.gets("a forged reset", v.in(tcp, ports(25, 40000, rst, "")), true)
		b.sends(v.out(tcp, ports(40000, 25, ack, "more")))
		b.now += 3600 * ft.Second
		b.gets("TCP after that", answer, true)
		b.sends(v.out(tcp, ports(40000, 25, fin|ack, "")))
		b.now += 3600 * ft.Second
		b.gets("TCP after the guest has closed its half", answer, true)
		b.gets("the peer's close", v.in(tcp, ports(25, 40000, fin|ack, "")), true)
		b.sends(v.out(tcp, ports(40000, 25, ack, "")))
		b.now += 3600 * ft.Second
		b.gets("TCP after its end", answer, false)
		if b.Connections()+b.backup.Connections() != 0 {
			t.Errorf("%d and %d connections are left", b.Connections(), b.backup.Connections())
		}
	}
}

// The first rule leaves the guest's own connections alone. A client is cut off when no rule names it.
func TestChangedRules(t *testing.T) {
	b := newBench(t, "tcp:22")
	b.sends(v4.out(tcp, ports(40000, 25, ack, "x")))
	b.sends(v4.out(tcp, ports(22, 50000, ack, "x")))
	b.allow("tcp:443")
	b.sends(v4.out(tcp, ports(22, 50000, ack, "x")))
	b.failOver()
	b.gets("the guest's connection", v4.in(tcp, ports(25, 40000, ack, "x")), true)
	b.gets("the client's", v4.in(tcp, ports(50000, 22, ack, "x")), false)
}

// No rule cuts a connection that the guest has opened: from any port, under any earlier rules, and however long it only listens.
func TestRulesKeepOwnConnections(t *testing.T) {
	for _, before := range [][]string{nil, {"all"}, {"tcp:800"}, {"tcp:22"}} {
		for _, closes := range []byte{0, fin} {
			b := newBench(t, before...)
			b.sends(v4.out(tcp, ports(800, 2049, syn, "")))
			b.gets("the handshake", v4.in(tcp, ports(2049, 800, syn|ack, "")), true)
			b.sends(v4.out(tcp, ports(800, 2049, ack|closes, "request")))
			b.allow()
			b.share(b.Changes())
			b.failOver()
			b.now += 3600 * ft.Second
			b.allow("tcp:443")
			b.gets(fmt.Sprintf("the answer after the rules %q and the flags %d", before, closes), v4.in(tcp, ports(2049, 800, ack, "answer")), true)
		}
	}
}

// A connection that both sides have closed is forgotten, also if the guest repeats a lost segment after that.
func TestClosedStaysClosed(t *testing.T) {
	b := newBench(t)
	b.sends(v4.out(tcp, ports(40000, 25, syn, "")))
	b.gets("the handshake", v4.in(tcp, ports(25, 40000, syn|ack, "")), true)
	b.gets("the peer's close", v4.in(tcp, ports(25, 40000, fin|ack, "")), true)
	b.sends(v4.out(tcp, ports(40000, 25, fin|ack, "")))
	b.sends(v4.out(tcp, ports(40000, 25, ack, "lost")))
	b.gets("its acknowledgement", v4.in(tcp, ports(25, 40000, ack, "")), true)
	b.now += 3600 * ft.Second
	b.allow("tcp:443")
	b.gets("a packet an hour later", v4.in(tcp, ports(25, 40000, ack, "")), false)
}

// A backup that has connections which its primary has forgotten makes room for the new ones.
func TestBackupMakesRoom(t *testing.T) {
	b := newBench(t, "tcp:443")
	for port := range uint16(limits[brief].size + 1) {
		b.table = table{}
		b.sends(v4.out(tcp, ports(port, 25, syn, "")))
	}
	b.failOver()
	b.gets("the newest", v4.in(tcp, ports(25, uint16(limits[brief].size), syn|ack, "")), true)
	b.gets("the oldest", v4.in(tcp, ports(25, 0, syn|ack, "")), false)
}

// A client is cut off with its rule, although the guest goes on sending to it. An exchange that the guest has begun stays.
func TestRemovedRuleEndsItsClients(t *testing.T) {
	for protocol, first := range map[byte]byte{udp: 0, tcp: syn} {
		for _, before := range [][]string{nil, {"all"}} {
			b := newBench(t, before...)
			b.gets("the client's first packet", v4.in(protocol, ports(9, 51820, first, "")), true)
			b.gets("its second", v4.in(protocol, ports(9, 51820, ack, "")), true)
			b.sends(v4.out(protocol, ports(51820, 10, first, "")))
			b.gets("the first answer", v4.in(protocol, ports(10, 51820, first|ack, "")), true)
			b.allow("tcp:443")
			b.gets("the next answer", v4.in(protocol, ports(10, 51820, ack, "")), true)
			for range 5 {
				b.sends(v4.out(protocol, ports(51820, 9, ack, "x")))
				b.gets("the client's next packet", v4.in(protocol, ports(9, 51820, ack, "x")), false)
				b.now += 70 * ft.Second
			}
			b.sends(v4.out(protocol, ports(51820, 9, ack, "x")))
			b.gets("an answer after five minutes", v4.in(protocol, ports(9, 51820, ack, "x")), protocol == udp)
		}
	}
}

// Without rules, a guest's clients cost no entries, and all frames pass.
func TestNoRules(t *testing.T) {
	b := newBench(t)
	b.sends(v4.out(tcp, ports(40000, 25, syn, "")))
	b.sends(v4.out(tcp, ports(50000, 9, ack, "x")))
	b.gets("a query", v4.in(udp, ports(9, 53, 0, "")), true)
	b.sends(v4.out(udp, ports(53, 9, 0, "")))
	b.gets("another protocol", []byte{12: 0x88, 0xcc, 59: 0}, true)
	b.gets("a damaged packet", []byte{12: 8, 59: 0}, true)
	if b.Connections() != 1 || len(b.dropped.Totals()) > 0 {
		t.Errorf("%d connections, and %v dropped", b.Connections(), b.dropped.Totals())
	}
}

// Valid frames pass their rule, however rare they are.
func TestRareFrames(t *testing.T) {
	b, arp := newBench(t, "ip:47"), vswitch.ProbeARP(vswitch.MAC{2, 5: 1}, [4]byte{192, 0, 2, 50})
	for _, tags := range [][]byte{{0x88, 0xa8, 0, 10}, {0x88, 0xa8, 0, 10, 0x81, 0, 0, 20}, {0x81, 0, 0, 10, 0x81, 0, 0, 20}} {
		b.gets(fmt.Sprintf("ARP behind %x", tags), slices.Concat(arp[:12], tags, arp[12:]), true)
	}
	for _, v := range families {
		b.gets("a GRE keepalive", v.in(47, make([]byte, 4)), true)
		b.gets("as few bytes of TCP", v.in(tcp, make([]byte, 4)), false)
	}
}

// A privileged rule tells a server's daemon from its other programs, and from the guests behind its NAT.
func TestPrivilegedRule(t *testing.T) {
	b := newBench(t, "tcp:6379,privileged,from="+v4.client)
	b.share(b.Changes())
	b.failOver()
	b.gets("the daemon", v4.in(tcp, ports(1023, 6379, syn, "")), true)
	b.gets("another program", v4.in(tcp, ports(1024, 6379, syn, "")), false)
	b.gets("another machine", frame(v4.router, v4.guest, tcp, ports(1023, 6379, syn, "")), false)
}

// Floods in every state fill only their own queues, and the connections that were there go on.
func TestFlood(t *testing.T) {
	b, v := newBench(t, "tcp:443"), v4
	connect := func(v family, protocol byte, port uint16) {
		b.sends(v.out(protocol, ports(port, 25, syn, "")))
		b.gets("an answer", v.in(protocol, ports(25, port, syn|ack, "")), true)
	}
	connect(v, tcp, 1)
	connect(v, udp, 1)
	for i := range 100_000 {
		v.client = netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}).String()
		b.sends(v.out(tcp, ports(443, 9, syn|ack, "")))
		connect(v, tcp, 2)
		connect(v, udp, 2)
		connect(v, tcp, 3)
		b.sends(v.out(tcp, ports(3, 25, rst, "")))
	}
	most := 0
	for _, l := range limits {
		most += l.size
	}
	if b.Connections() > most || b.backup.Connections() != b.Connections() {
		t.Errorf("%d and %d connections, and room for %d", b.Connections(), b.backup.Connections(), most)
	}
	b.failOver()
	b.failOver()
	b.gets("TCP", v4.in(tcp, ports(25, 1, ack, "")), true)
	b.gets("UDP", v4.in(udp, ports(25, 1, 0, "")), true)
}

// A rule is read as people write it, or refused with its remedy.
func TestParseRules(t *testing.T) {
	for text, want := range map[string]string{
		" TCP:80-90, from=10.0.0.1,from=Web_1,from=2001:db8::/32": "tcp:80-90,from=Web_1,from=10.0.0.1/32,from=2001:db8::/32",
		"all,from=0.0.0.0/0":     "all,from=0.0.0.0/0",
		"443":                    "begin with tcp:PORT",
		"icmp:8":                 "begin with tcp:PORT",
		"tcp":                    "give a port",
		"tcp:0":                  "give a port",
		"tcp:90-80":              "give a port",
		"udp:65536":              "give a port",
		"ip:256":                 "number of an IP protocol",
		"tcp:80,443":             "repeat --allow",
		"tcp:80,from=":           "takes the name of a VM",
		"tcp:80,from=10.0.0.256": "takes the name of a VM",
		"tcp:80,from=10.0.0.1/8": "from=10.0.0.0/8 for its network",
	} {
		rules, err := ParseRules([]string{text})
		if err != nil && !strings.Contains(err.Error(), want) || err == nil && rules[0].String() != want {
			t.Errorf("%q: got %v and %v, want %q", text, rules, err, want)
		}
	}
}

// No frame and no update causes a panic.
func FuzzFirewall(f *testing.F) {
	for _, v := range families {
		f.Add(v.failure(v.out(tcp, ports(443, 9, ack, ""))))
		f.Add(v.in(fragment, append([]byte{tcp, 7: 0}, ports(9, 443, syn, "")...)))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		b := newBench(t, "tcp:443")
		for n := range min(len(data), 128) + 1 {
			b.sends(data[:n])
			b.Admits(0, data[:n], 0, &b.dropped)
			_ = new(Firewall).Apply(data[:n], 0) // most are refused
		}
	})
}

func BenchmarkRequest(b *testing.B) {
	f := newBench(b, "udp:51820", "tcp:22,from=10.0.0.0/8", "tcp:443")
	request, answer := v4.in(tcp, ports(50000, 443, ack, "x")), v4.out(tcp, ports(443, 50000, ack, "x"))
	for b.Loop() {
		f.Admits(0, request, 0, &f.dropped)
		f.Sent(0, answer, 0)
		f.Changes()
	}
}

// A connect rule lets a client find out that a port is open, and admits none of its data, whatever the guest has answered.
func TestConnectAdmitsNoData(t *testing.T) {
	for _, v := range families {
		for _, port := range []uint16{5432, 50000} {
			b := newBench(t, fmt.Sprintf("connect:%d,from=%s", port, v.client))
			b.gets("the handshake", v.in(tcp, ports(40000, port, syn, "")), true)
			b.sends(v.out(tcp, ports(port, 40000, syn|ack, "")))
			b.gets("its end", v.in(tcp, ports(40000, port, ack, "")), true)
			b.sends(v.out(tcp, ports(port, 40000, ack, "a banner")))
			b.gets("a query", v.in(tcp, ports(40000, port, ack, "SELECT")), false)
			b.gets("data with the handshake", v.in(tcp, ports(40001, port, syn, "SELECT")), false)
			split := v.in(tcp, ports(40000, port, ack, ""))
			if split[14+6] = 0x20; v == v6 {
				split = v.in(fragment, append([]byte{tcp, 3: 1, 7: 0}, ports(40000, port, ack, "")...))
			}
			b.gets("a header whose data follows in a fragment", split, false)
			b.gets("the close", v.in(tcp, ports(40000, port, fin|ack, "")), true)
		}
	}
}

// A client is cut off with its rule however long it has been connected, and however many others have come and gone.
func TestOldClientIsCutOff(t *testing.T) {
	b := newBench(t, "tcp:50051")
	talk := func(want bool) {
		b.sends(v4.out(tcp, ports(50051, 5000, ack, "x")))
		b.gets("the client's data", v4.in(tcp, ports(5000, 50051, ack, "x")), want)
	}
	b.gets("its SYN", v4.in(tcp, ports(5000, 50051, syn, "")), true)
	for range 144 {
		talk(true)
		b.now += 3600 * ft.Second
	}
	for port := range 1 << 16 {
		for _, flags := range []byte{syn, ack, rst} {
			b.gets("another client", frame(v4.router, v4.guest, tcp, ports(uint16(port), 50051, flags, "")), true)
		}
	}
	b.allow("tcp:22")
	talk(false)
}

// A guest that was resumed hears its servers again, and nobody gets a new connection by that.
func TestResumedGuestHearsItsServers(t *testing.T) {
	for _, v := range families {
		b, answer := newBench(t, "tcp:443"), v.in(tcp, ports(5432, 40000, ack, "rows"))
		b.gets("an answer for a guest that has booted", answer, false)
		b.Join()
		b.gets("an answer", answer, true)
		b.gets("a new connection", v.in(tcp, ports(5432, 40000, syn, "")), false)
		b.gets("a client of a closed port", v.in(tcp, ports(1000, 22, ack, "data")), false)
		b.gets("a client of a high port", v.in(tcp, ports(50000, 40000, ack, "data")), false)
		b.gets("a datagram", v.in(udp, ports(53, 40000, 0, "data")), false)
		b.sends(v.out(tcp, ports(40000, 5432, ack, "")))
		b.allow("tcp:443", "tcp:50051")
		b.gets("another answer after a rule was added", v.in(tcp, ports(5432, 40001, ack, "rows")), true)
		b.allow("tcp:443")
		b.gets("a client of a rule that was removed", v.in(tcp, ports(12000, 50051, ack, "data")), false)
		b.failOver()
		b.gets("an answer after a failover", answer, true)
	}
}
