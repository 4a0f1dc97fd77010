// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"golang.org/x/net/dns/dnsmessage"

	"tandem/internal/core/firewall"
	"tandem/internal/core/vswitch"
	"tandem/internal/host/nic"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// station is a guest with one card, which answers ARP.
type station struct {
	vswitch.Station
	member Member
	cable  *cable
	got    [][]byte
}

// formerRouter is a MAC address that the guests remember.
var formerRouter = vswitch.MAC{2, 9, 9, 9, 9, 9}

func guest(name, ip, card string, allow ...string) *station {
	rules, _ := firewall.ParseRules(allow)
	address := netip.MustParseAddr(ip)
	return &station{Station: vswitch.Station{MAC: nic.MAC(name, 0), IP: address},
		member: Member{name, nic.Cards([]string{card}), rules, []netip.Prefix{netip.PrefixFrom(address, address.BitLen())}}}
}

// testSite is some guests on a Network.
type testSite struct {
	*Network
	guests []*station
}

func start(t *testing.T, guests ...*station) testSite {
	var members []Member
	for _, g := range guests {
		members = append(members, g.member)
	}
	s := testSite{NewNetwork(members), guests}
	var attaching sync.WaitGroup
	for i, g := range guests {
		synctest.Wait()
		if slices.ContainsFunc(guests, func(g *station) bool { return g.cable != nil }) {
			t.Fatal("a copy runs before all are there")
		}
		ours, theirs := net.Pipe()
		t.Cleanup(func() { theirs.Close() })
		go s.serve(i, ours)
		attaching.Go(func() {
			if h, err := attach(theirs, []card{{mac: g.MAC}}, nil, func() {}); err != nil {
				t.Error(err)
			} else {
				g.cable = h.cables[0]
				t.Cleanup(h.neighbour.Close)
			}
		})
	}
	attaching.Wait()
	return s
}

// send returns when the network is quiet again.
func (s testSite) send(from *station, frame []byte) {
	for _, g := range s.guests {
		g.got = nil
	}
	from.cable.Send(event.Frame{Data: frame})
	for busy := true; busy; {
		busy = false
		synctest.Wait()
		for _, g := range s.guests {
			for f, ok := g.cable.Recv(); ok; f, ok = g.cable.Recv() {
				busy, g.got = true, append(g.got, f.Data)
				if q, ok := vswitch.ParseARP(f.Data); ok && q.Op == vswitch.ARPRequest && q.Target.IP == g.IP {
					g.cable.Send(event.Frame{Data: q.Reply(g.MAC)})
				}
			}
		}
	}
}

// reaches sends a TCP segment to a MAC address, and reports whether it arrives.
func (s testSite) reaches(from, to *station, via vswitch.MAC, fromPort, toPort uint16, flags byte) bool {
	header := append(binary.BigEndian.AppendUint32(nil, uint32(fromPort)<<16|uint32(toPort)), []byte{8: 5 << 4, flags, 15: 0}...)
	s.send(from, packet.Message{From: from.IP, To: to.IP, Protocol: packet.TCP, Payload: header}.Frame(via, from.MAC))
	return slices.ContainsFunc(to.got, func(frame []byte) bool {
		p, ok := packet.InFrame(frame)
		return ok && p.From == from.IP && vswitch.MAC(frame) == to.MAC
	})
}

const syn, ack = 0x02, 0x10

// Guests on any two kinds of network reach each other through the router that they remember, also if they have been silent so far.
func TestAllKindsMeet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unplugged := guest("off", "10.0.9.9", "none")
		s := start(t, guest("routed", "10.0.0.1", "route:10.0.0.1"), guest("private", "10.237.0.2", "route:private,10.237.0.2"),
			guest("bridged", "10.0.1.1", "tap:a,bridge=br0"), guest("tagged", "10.0.2.1", "tap:b,bridge=br0,vlan=2"),
			guest("switched", "10.0.3.1", "switch:10.9.9.9:7077"), guest("tap", "10.0.4.1", "tap:c"), unplugged)
		for _, from := range s.guests {
			for _, to := range s.guests {
				if want := from != unplugged && to != unplugged; from != to && s.reaches(from, to, formerRouter, 40000, 80, syn) != want {
					t.Errorf("%s reaches %s: want %t", from.member.Name, to.member.Name, want)
				}
			}
		}
		if got := s.Unreached(); !slices.Equal(got, []netip.Addr{unplugged.IP}) {
			t.Errorf("unreached are %v", got)
		}
	})
}

// A guest on a bridge can only answer a private one.
func TestPrivateStaysPrivate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		private, bridged := guest("private", "10.237.0.2", "route:private,10.237.0.2"), guest("bridged", "10.0.1.1", "tap:a,bridge=br0")
		s := start(t, private, bridged)
		if s.reaches(bridged, private, formerRouter, 40000, 80, syn) || s.LacksNAT() {
			t.Error("the private guest is reached from a bridge")
		}
		if !s.reaches(private, bridged, formerRouter, 40000, 80, syn) || !s.reaches(bridged, private, formerRouter, 80, 40000, syn|ack) || !s.LacksNAT() {
			t.Error("the private guest gets no answer")
		}
	})
}

// A frame stays in its bridge and its VLAN, and the router claims no guest's address.
func TestSegmentsStayApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := guest("a", "10.0.0.1", "tap:a,bridge=br0,vlan=2"), guest("b", "10.0.0.2", "tap:b,bridge=br0,vlan=2")
		vlan, bridge := guest("c", "10.0.0.3", "tap:c,bridge=br0,vlan=3"), guest("d", "10.0.0.4", "tap:d,bridge=br1,vlan=2")
		s := start(t, a, b, vlan, bridge)
		s.send(vlan, vlan.Announce())
		for ip, want := range map[netip.Addr]vswitch.MAC{b.IP: b.MAC, vlan.IP: {}, netip.MustParseAddr("10.0.0.254"): routerMAC} {
			var answer vswitch.ARP
			for range 2 {
				if s.send(a, a.AskAll(ip)); len(a.got) == 1 {
					answer, _ = vswitch.ParseARP(a.got[0])
				}
			}
			if answer.Sender.MAC != want || len(b.got) == 0 || len(vlan.got)+len(bridge.got) > 0 {
				t.Errorf("%v is at %v, want %v; the question has reached %x, %x and %x", ip, answer.Sender.MAC, want, b.got, vlan.got, bridge.got)
			}
		}
		if !s.reaches(a, b, b.MAC, 40000, 80, syn) || s.reaches(a, vlan, vlan.MAC, 40000, 80, syn) {
			t.Error("only the guest in the same VLAN must be reached")
		}
	})
}

// The rules hold with the names of the other copies, and cut no connection that is older than the trial.
func TestRulesHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web, other := guest("web", "10.0.0.1", "route:10.0.0.1", "tcp:443"), guest("other", "10.0.0.7", "tap:a,bridge=br0")
		db := guest("db", "10.0.0.5", "route:10.0.0.5", "tcp:5432,from=web", "tcp:22,from=absent")
		s := start(t, web, db, other)
		for _, c := range []struct {
			from, to         *station
			fromPort, toPort uint16
			flags            byte
			want             bool
		}{
			{db, web, 5432, 41000, ack, true}, {db, web, 5432, 41001, syn, false}, {db, web, 5432, 22, ack, false},
			{web, db, 40000, 5432, syn, true}, {db, web, 5432, 40000, syn | ack, true},
			{other, db, 40000, 5432, syn, false}, {web, db, 40000, 22, syn, false}, {other, web, 40000, 443, syn, true},
		} {
			if s.reaches(c.from, c.to, formerRouter, c.fromPort, c.toPort, c.flags) != c.want {
				t.Errorf("from %s:%d to %s:%d with the flags %#x: want %t", c.from.member.Name, c.fromPort, c.to.member.Name, c.toPort, c.flags, c.want)
			}
		}
	})
}

// The resolver knows the copies, and fails at once for any other name.
func TestNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := guest("web", "10.0.0.1", "route:10.0.0.1")
		s := start(t, web, guest("db", "10.237.0.2", "route:private,10.237.0.2"))
		for missed, name := range []string{"db.internal.", "mail.internal."} {
			m := dnsmessage.Message{Questions: []dnsmessage.Question{{Name: dnsmessage.MustNewName(name), Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}}}
			query, _ := m.Pack()
			s.send(web, packet.Datagram{From: netip.AddrPortFrom(web.IP, 40000), To: netip.MustParseAddrPort("169.254.0.53:53"), Data: query}.Frame(formerRouter, web.MAC))
			p, _ := packet.InFrame(slices.Concat(web.got...))
			d, _ := p.Datagram()
			if err := m.Unpack(d.Data); err != nil || len(m.Answers) != 1-missed || (m.RCode == dnsmessage.RCodeServerFailure) != (missed == 1) || len(s.Unreached()) != missed {
				t.Errorf("%s: %+v, %v, and unreached are %v", name, m, err, s.Unreached())
			}
		}
	})
}
