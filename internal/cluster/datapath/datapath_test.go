// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"bytes"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tooltest"
	"tandem/internal/cluster/tunnel"
	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
	"tandem/internal/machine/packet"
)

// isolated reports whether the test runs in a network namespace of its own. If not, it runs the test in one.
func isolated(t *testing.T) bool { return tooltest.Isolated(t, 0) }

// site is a server whose uplink and whose private network are taps, with the tap of a primary.
type site struct {
	*testing.T
	server                 *Server
	card                   Card
	cluster                Cluster
	uplink, private, guest *os.File
}

var (
	guestIP, clientIP = netip.MustParseAddr("192.0.2.50"), netip.MustParseAddr("198.51.100.7")
	routerMAC         = vswitch.MAC{2, 5: 0xfe}
	serverMAC         = vswitch.MAC{0xfe, 5: 1}
)

func newSite(t *testing.T) *site {
	s := &site{T: t, server: New(func() {}), card: Card{Config: route.Config{Addresses: []netip.Addr{guestIP}}}}
	t.Cleanup(s.server.Close)
	s.uplink, s.private, s.guest = s.open("eth0", serverMAC), s.open("eth1", serverMAC), s.open(s.card.Device(), route.GatewayMAC)
	for _, line := range []string{"addr add 192.0.2.1/24 dev eth0", "addr add 172.17.0.1/16 dev eth1", "route add default via 192.0.2.254",
		"neigh add 192.0.2.254 dev eth0 lladdr " + routerMAC.String(), "neigh add 172.17.0.2 dev eth1 lladdr " + routerMAC.String()} {
		s.ip(line)
	}
	return s
}

func (s *site) ip(line string) string {
	s.Helper()
	return tooltest.IP(s, line)
}

func (s *site) open(name string, mac vswitch.MAC) *os.File {
	f, err := tap.OpenFile(tap.Config{Name: name, MAC: mac})
	if err != nil {
		s.Fatal(err)
	}
	return f
}

func (s *site) keep(cards ...Card) map[netip.Addr]State {
	s.Helper()
	states, err := s.server.Keep(cards, s.cluster)
	if err != nil {
		s.Fatal(err)
	}
	return states
}

func ping(to, from vswitch.MAC, source, destination netip.Addr) []byte {
	return append(make([]byte, tap.HeaderLen), vswitch.AskPing(from, source.As4(), to, destination.As4())...)
}

// next returns the next IPv4 packet of a device. Filters run while a frame is written, so one that is dropped shows by the order.
func (s *site) next(f *os.File) (p packet.IP, to vswitch.MAC) {
	s.Helper()
	_ = f.SetReadDeadline(time.Now().Add(time.Minute))
	for b := make([]byte, tunnel.MaxFrame); ; {
		n, err := f.Read(b)
		if err != nil {
			s.Fatal(err)
		}
		if p, ok := packet.InFrame(b[tap.HeaderLen:n]); ok && p.To.Is4() && !isRefused(b) {
			return p, vswitch.MAC(b[tap.HeaderLen:])
		}
	}
}

// isRefused reports whether a frame has come back to its tap only to be counted.
func isRefused(frame []byte) bool {
	return vswitch.MAC(frame[tap.HeaderLen+6:]) == route.Mark{Way: route.Refused}.MAC()
}

func (s *site) write(f *os.File, frames ...[]byte) {
	s.Helper()
	for _, frame := range frames {
		if _, err := f.Write(frame); err != nil {
			s.Fatal(err)
		}
	}
}

// Even a replica that was broken into sends only from its guest's address, and reaches none of the server's private networks.
func TestTapIsConfined(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	if state := s.keep(s.card)[guestIP]; state != (State{Uplink: "eth0", OnLink: true, Primary: true}) {
		t.Fatalf("the state is %+v", state)
	}
	gateway, container := route.GatewayMAC, netip.MustParseAddr("172.17.0.2")
	s.write(s.guest, ping(gateway, gateway, guestIP.Next(), clientIP), ping(routerMAC, serverMAC, guestIP.Next(), clientIP),
		ping(gateway, gateway, guestIP, container), ping(gateway, gateway, guestIP, clientIP))
	if p, to := s.next(s.uplink); p.From != guestIP || p.To != clientIP || to != routerMAC {
		t.Errorf("the uplink sends %+v to %v", p, to)
	}
	route.Beacon(container, "eth1")
	if p, _ := s.next(s.private); p.From == guestIP {
		t.Error("the guest reaches a private network")
	}
}

// A packet goes to the primary's tap, and to the tunnel endpoint once that tap is gone. The server's own packets pass as before.
func TestUplinkFollowsTheTap(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	s.card.Announced = true
	s.keep(s.card)
	if table := s.ip("route show table 7372"); !strings.Contains(table, "metric 100") || !strings.Contains(table, "metric 200") {
		t.Errorf("a routing daemon sees %s", table)
	}
	s.write(s.uplink, ping(serverMAC, routerMAC, clientIP, netip.MustParseAddr("192.0.2.1")), ping(serverMAC, routerMAC, clientIP, guestIP))
	if p, _ := s.next(s.guest); p.To != guestIP {
		t.Errorf("the tap gets %+v", p)
	}
	if p, _ := s.next(s.uplink); p.To != clientIP {
		t.Errorf("the server answers with %+v", p)
	}
	s.guest.Close()
	s.write(s.uplink, ping(serverMAC, routerMAC, clientIP, guestIP))
	if p, _ := s.next(s.server.current(false)); p.To != guestIP {
		t.Errorf("the endpoint gets %+v", p)
	}

	s.server.Close()
	s.server = New(func() {})
	s.keep()
	if network, _ := route.Survey(); len(filteredOf(network)) > 0 || bytes.Contains([]byte(s.ip("route show table all")), []byte("tandem")) {
		t.Error("the next daemon leaves the data path of a VM that was deleted")
	}
}

// An address that the server needs itself is never taken from it.
func TestOwnAddressesStay(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	for _, text := range []string{"192.0.2.1", "192.0.2.254", "192.0.2.255", "192.0.2.0"} {
		ip := netip.MustParseAddr(text)
		state := s.keep(Card{Config: route.Config{Addresses: []netip.Addr{ip}}})[ip]
		if network, _ := route.Survey(); state.Trouble == nil || slices.Contains(filteredOf(network), network.Named("eth0").Index) {
			t.Errorf("%v is wired: %+v", ip, state)
		}
	}
}

// The kernel accepts the programs for many cards and more routes than they can know.
func TestLargeServer(t *testing.T) {
	if !isolated(t) {
		return
	}
	s, cards := newSite(t), []Card(nil)
	for i := range byte(50) {
		cards = append(cards, Card{Config: route.Config{Addresses: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, 50 + i}), netip.AddrFrom16([16]byte{0xfd, 15: 1 + i})}}})
		defer s.open(cards[i].Device(), route.GatewayMAC).Close()
		for j := range byte(6) {
			s.ip("route add " + netip.AddrFrom4([4]byte{10, j, i}).String() + "/24 via 192.0.2.254")
		}
	}
	if state := s.keep(cards...)[guestIP]; state.Trouble != nil {
		t.Error(state.Trouble)
	}
}

func cardOf(ips ...string) Card {
	c := Card{Announced: true}
	for _, ip := range ips {
		c.Addresses = append(c.Addresses, netip.MustParseAddr(ip))
	}
	return c
}

// An address keeps its filter when an agent adds it to the uplink, and the server's own stays protected.
func TestAgentAddsAddress(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	s.ip("addr add 2001:db8::1/64 dev eth0 nodad")
	for _, ip := range []string{"192.0.2.50", "2001:db8::50"} {
		s.ip("addr add " + ip + " dev eth0 nodad")
		state := s.keep(cardOf(ip))[netip.MustParseAddr(ip)]
		if network, _ := route.Survey(); state.Trouble != nil || !slices.Contains(filteredOf(network), network.Named("eth0").Index) {
			t.Errorf("%s has lost its filter: %v", ip, state.Trouble)
		}
	}
	if network, _ := route.Survey(); CheckAddress(network, netip.MustParseAddr("2001:db8::1")) == nil {
		t.Error("the server's own first IPv6 address is not protected")
	}
}

// One VM's trouble is not that of the others.
func TestTroubleIsByAddress(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	if err := os.WriteFile("/proc/sys/net/ipv6/conf/all/disable_ipv6", []byte("1"), 0); err != nil {
		t.Fatal(err)
	}
	if state := s.keep(s.card)[guestIP]; state.Trouble != nil {
		t.Fatal(state.Trouble)
	}
	if state := s.keep(s.card, cardOf("2001:db8::51"))[guestIP]; state.Trouble != nil {
		t.Errorf("the IPv4 VM has the trouble %q", state.Trouble)
	}
}

// A tap gets its MAC address back, because udev may change that of a new device.
func TestTapMAC(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	s.keep(s.card)
	s.ip("link set " + s.card.Device() + " address 02:11:22:33:44:55")
	state := s.keep(s.card)[guestIP]
	if network, _ := route.Survey(); network.Named(s.card.Device()).MAC != route.GatewayMAC && state.Trouble == nil {
		t.Error("the tap keeps a foreign MAC address, and there is no trouble")
	}
}

// A packet for a guest on another server leaves by the uplink only if all servers share that LAN. Otherwise it takes the tunnel, and is
// dropped while the daemon is away.
func TestGuestToGuest(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	s.ip("neigh add 192.0.2.60 dev eth0 lladdr " + routerMAC.String())
	neighbour, behindRouter := []netip.Addr{clientIP, netip.MustParseAddr("192.0.2.2")}, []netip.Addr{clientIP}
	for _, c := range []struct {
		name, to         string
		server           []netip.Addr
		agent, tunnelled bool
	}{
		{"one LAN", "192.0.2.60", neighbour, false, false},
		{"an address of another subnet", "198.51.100.60", neighbour, false, true},
		{"a server behind a router", "192.0.2.60", behindRouter, false, true},
		{"a provider's subnet", "192.0.2.60", neighbour, true, true},
	} {
		other := cardOf(c.to)
		other.HasAgent, s.cluster.Others = c.agent, [][]netip.Addr{c.server}
		s.keep(s.card, other)
		toOther, way := ping(route.GatewayMAC, route.GatewayMAC, guestIP, other.Addresses[0]), s.uplink
		if c.tunnelled {
			way = s.server.current(false)
		}
		s.write(s.guest, toOther)
		if p, _ := s.next(way); p.To != other.Addresses[0] {
			t.Errorf("%s: got %+v", c.name, p)
		}
		s.server.shut()
		s.write(s.guest, toOther, ping(route.GatewayMAC, route.GatewayMAC, guestIP, clientIP))
		if !c.tunnelled {
			s.next(s.uplink)
		}
		if p, _ := s.next(s.uplink); p.To != clientIP {
			t.Errorf("%s: the packet for %v leaves by the uplink", c.name, p.To)
		}
	}
}

// A frame with the VLAN ID 0 has only a priority (802.1p), and belongs to the device itself.
func TestPriorityTag(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	s.keep(s.card)
	tagged := func(f []byte) []byte { return slices.Insert(f, tap.HeaderLen+12, 0x81, 0, 0x20, 0) }
	s.write(s.uplink, tagged(ping(serverMAC, routerMAC, clientIP, netip.MustParseAddr("192.0.2.1"))))
	if p, _ := s.next(s.uplink); p.To != clientIP {
		t.Fatal("the server does not answer such a frame")
	}
	s.write(s.uplink, tagged(ping(serverMAC, routerMAC, clientIP, guestIP)), ping(serverMAC, routerMAC, clientIP.Next(), guestIP))
	if p, _ := s.next(s.guest); p.From != clientIP {
		t.Error("the guest does not get a frame with a priority tag")
	}
}

// With two networks, the daemon routes to the other server's first address through its second one. Guests do not.
func TestDetourIsNoUplink(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	s.ip("route add 192.0.2.2 via 172.17.0.2 proto 116")
	s.keep(s.card)
	private := netip.MustParseAddr("172.17.0.2")
	s.write(s.guest, ping(route.GatewayMAC, route.GatewayMAC, guestIP, private))
	route.Beacon(private, "eth1")
	if p, _ := s.next(s.private); p.From == guestIP {
		t.Error("the guest reaches the cable between the servers")
	}
}

// A card's further address and its prefix pass in both directions and are announced, until the card loses them.
func TestSeveralAddresses(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	s.keep(s.card)
	several, err := route.Parse("192.0.2.50,192.0.2.60,203.0.113.8/29,tap=" + s.card.Device())
	if err != nil {
		t.Fatal(err)
	}
	s.keep(Card{Config: several})
	if table := s.ip("route show table 7372"); !strings.Contains(table, "203.0.113.8/29") || !strings.Contains(table, "192.0.2.60") || strings.Contains(table, "203.0.113.9") {
		t.Errorf("a routing daemon sees %s", table)
	}
	gateway, inPrefix, outside := route.GatewayMAC, netip.MustParseAddr("203.0.113.14"), netip.MustParseAddr("203.0.113.16")
	for _, ip := range []netip.Addr{guestIP, several.Addresses[1], inPrefix} {
		s.write(s.uplink, ping(serverMAC, routerMAC, clientIP, outside), ping(serverMAC, routerMAC, clientIP, ip))
		s.write(s.guest, ping(gateway, gateway, outside, clientIP), ping(gateway, gateway, ip, clientIP))
		in, _ := s.next(s.guest)
		if out, _ := s.next(s.uplink); in.To != ip || out.From != ip {
			t.Errorf("for %v, the tap gets %+v and the uplink %+v", ip, in, out)
		}
	}
	s.keep(s.card)
	s.write(s.guest, ping(gateway, gateway, inPrefix, clientIP), ping(gateway, gateway, guestIP, clientIP))
	if p, _ := s.next(s.uplink); p.From != guestIP || strings.Contains(s.ip("route show table all"), "203.0.113.8") {
		t.Errorf("the card still has its prefix: the uplink sends %+v", p)
	}
	for prefix, says := range map[string]string{"192.0.2.64/29": "overlaps the subnet", "192.0.2.248/29": "router", "172.17.0.0/30": "own address"} {
		if card, _ := route.Parse(prefix); !strings.Contains(Vet(card, nil).Refusal, says) {
			t.Errorf("%s: the opinion is %+v", prefix, Vet(card, nil))
		}
	}
}

// A packet for a closed network goes back to the tap with the mark by which the gateway counts it.
func TestRefusedGoesBack(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	s.keep(s.card)
	for _, closed := range []string{"172.17.0.2", "172.17.0.1"} {
		sent := ping(route.GatewayMAC, route.GatewayMAC, guestIP, netip.MustParseAddr(closed))
		s.write(s.guest, sent)
		_ = s.guest.SetReadDeadline(time.Now().Add(time.Minute))
		for b := make([]byte, tunnel.MaxFrame); !isRefused(b); {
			if _, err := s.guest.Read(b); err != nil {
				t.Fatalf("the packet for %s does not come back: %v", closed, err)
			}
		}
	}
}
