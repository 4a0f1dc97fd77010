// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/checksum"

	"tandem/internal/base/tooltest"
	"tandem/internal/cluster/tunnel"
	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
	"tandem/internal/machine/packet"
)

var (
	addr                 = netip.MustParseAddr
	guestIP6, clientIP6  = addr("2001:db8::50"), addr("2001:db8:7::7")
	clients              = map[netip.Addr]netip.Addr{guestIP: clientIP, guestIP6: clientIP6}
	secondRouter         = vswitch.MAC{2, 5: 0xfd}
	secondNetworkRouters = []string{"172.17.0.254", "fd00:17::fe"}
)

// newDualSite has both IP versions, and a router on eth1 to which no route leads yet.
func newDualSite(t *testing.T) *site {
	s := newSite(t)
	s.guest.Close()
	s.card.Addresses = []netip.Addr{guestIP, guestIP6}
	s.guest = s.open(s.card.Device(), route.GatewayMAC)
	tooltest.IP(t, "link set lo up", "addr add 2001:db8::1/64 dev eth0 nodad", "addr add fd00:17::1/64 dev eth1 nodad", "route add ::/0 via 2001:db8::fe",
		"neigh add 2001:db8::fe dev eth0 lladdr "+routerMAC.String())
	for _, router := range secondNetworkRouters {
		s.ip("neigh add " + router + " dev eth1 lladdr " + secondRouter.String())
	}
	return s
}

// datagram builds a frame of a tap with a UDP packet to port 9 that has one byte.
func datagram(to, from vswitch.MAC, source, destination netip.Addr, data byte) []byte {
	addresses, udp := slices.Concat(source.AsSlice(), destination.AsSlice()), []byte{0, 9, 0, 9, 0, 9, 0, 0, data}
	putSum := func(at, of []byte) { checksum.Put(at, ^checksum.Checksum(of, 0)) }
	putSum(udp[6:], slices.Concat(addresses, []byte{0, 17, 0, 9}, udp))
	head := append([]byte{0x86, 0xdd, 0x60, 0, 0, 0, 0, 9, 17, 64}, addresses...)
	if source.Is4() {
		head = append([]byte{8, 0, 0x45, 0, 0, 29, 0, 0, 0, 0, 64, 17, 0, 0}, addresses...)
		putSum(head[12:], head[2:])
	}
	return slices.Concat(make([]byte, tap.HeaderLen), to[:], from[:], head, udp)
}

func fromGuest(source, destination netip.Addr, data byte) []byte {
	return datagram(route.GatewayMAC, route.GatewayMAC, source, destination, data)
}

// nextFrom returns the next packet that a device sends from an address.
func (s *site) nextFrom(f *os.File, source netip.Addr) (p packet.IP, to vswitch.MAC) {
	s.Helper()
	_ = f.SetReadDeadline(time.Now().Add(time.Minute))
	for b := make([]byte, tunnel.MaxFrame); ; {
		n, err := f.Read(b)
		if err != nil {
			s.Fatalf("nothing comes from %v: %v", source, err)
		}
		if p, ok := packet.InFrame(b[tap.HeaderLen:n]); ok && p.From == source {
			return p, vswitch.MAC(b[tap.HeaderLen:])
		}
	}
}

// leavesBy checks that the packets of both addresses go to a router, whether the guest runs here or on another server.
func (s *site) leavesBy(device *os.File, router vswitch.MAC) {
	s.Helper()
	for guest, client := range clients {
		for _, from := range []*os.File{s.guest, s.server.current(false)} {
			s.write(from, fromGuest(guest, client, 0))
			if p, to := s.nextFrom(device, guest); p.To != client || to != router {
				s.Errorf("a packet for %v goes to %v", p.To, to)
			}
		}
	}
}

// A guest reaches a server only at the addresses of its uplinks, also through the tunnel endpoint. The server talks to it from one of those.
func TestPrivateAddresses(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newDualSite(t)
	tooltest.IP(t, "addr add 10.9.9.9/32 dev lo", "addr add fd00:9::9/128 dev lo")
	s.keep(s.card)
	service, err := net.ListenUDP("udp", &net.UDPAddr{Port: 9})
	if err != nil {
		t.Fatal(err)
	}
	for guest, own := range map[netip.Addr][]string{guestIP: {"172.17.0.1", "10.9.9.9", "192.0.2.1"}, guestIP6: {"fd00:17::1", "fd00:9::9", "2001:db8::1"}} {
		for _, from := range []*os.File{s.guest, s.server.current(false)} {
			for i, ip := range own {
				s.write(from, fromGuest(guest, addr(ip), byte(i)))
			}
			var got [1]byte
			_ = service.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := service.Read(got[:]); err != nil || got[0] != 2 {
				t.Fatalf("the first packet has arrived at %s: %v", own[got[0]], err)
			}
		}
		if way := s.ip("route get " + guest.String()); !strings.Contains(way, "src "+own[2]+" ") {
			t.Errorf("the server's own way is %s", way)
		}
	}
	// With the server's MAC address, a replica could send to any machine on the LAN, such as another server's private address.
	s.write(s.guest, datagram(secondRouter, serverMAC, guestIP6, addr("fd00:17::2"), 0), fromGuest(guestIP6, clientIP6, 0))
	if p, _ := s.nextFrom(s.uplink, guestIP6); p.To != clientIP6 {
		t.Errorf("a packet for %v leaves", p.To)
	}
}

// Each hop of a route is an uplink. The guest's packets take the next one when the first has lost its carrier.
func TestSeveralHops(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newDualSite(t)
	tooltest.IP(t, "route replace default nexthop via 192.0.2.254 nexthop via 172.17.0.254", "route replace ::/0 nexthop via 2001:db8::fe nexthop via fd00:17::fe")
	s.keep(s.card)
	for guest, client := range clients {
		for _, uplink := range []*os.File{s.uplink, s.private} {
			s.write(uplink, datagram(serverMAC, routerMAC, client, guest, 0))
			s.nextFrom(s.guest, client)
		}
	}
	s.leavesBy(s.uplink, routerMAC)
	s.ip("link set eth0 carrier off")
	s.keep(s.card)
	s.leavesBy(s.private, secondRouter)
}

// A guest's packets follow the rules for its own address, and no others.
func TestRules(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newDualSite(t)
	other := cardOf("192.0.2.200")
	tooltest.IP(t, "route add default via 172.17.0.254 table 100", "route add ::/0 via fd00:17::fe table 100", "rule add from 192.0.2.0/25 lookup 100")
	if out, err := exec.Command("ip", "-6", "rule", "add", "from", "2001:db8::/64", "lookup", "100").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.keep(s.card, other)
	s.leavesBy(s.private, secondRouter)
	s.write(s.private, datagram(serverMAC, secondRouter, clientIP, guestIP, 0))
	s.nextFrom(s.guest, clientIP)
	s.write(s.server.current(false), fromGuest(other.Addresses[0], clientIP, 0))
	s.nextFrom(s.uplink, other.Addresses[0])

	// A VPN for the whole server leaves the guests alone. One for a guest's address can't work, and the state says so.
	tooltest.IP(t, "tuntap add vpn mode tun", "link set vpn up", "route add default dev vpn table 200", "rule add not fwmark 7 lookup 200")
	s.keep(s.card)
	s.leavesBy(s.private, secondRouter)
	s.ip("rule add from 192.0.2.50 lookup 200")
	if trouble := s.keep(s.card)[guestIP].Trouble; trouble == nil {
		t.Error("a rule sends the guest's packets into a tunnel, and there is no trouble")
	}
}

// With more routes than a program can know and no default route, the guest still reaches the destinations of all.
func TestFullTable(t *testing.T) {
	if !isolated(t) {
		return
	}
	s, lines := newSite(t), []string{"route del default", "route add 198.51.100.0/25 via 192.0.2.254"}
	for i := range 2000 {
		lines = append(lines, fmt.Sprintf("route add 20.%d.%d.0/24 via 192.0.2.254", i/256, i%256))
	}
	tooltest.IP(t, lines...)
	s.keep(s.card)
	s.write(s.guest, fromGuest(guestIP, clientIP, 0))
	if _, to := s.nextFrom(s.uplink, guestIP); to != routerMAC {
		t.Errorf("the packet goes to %v", to)
	}
}
