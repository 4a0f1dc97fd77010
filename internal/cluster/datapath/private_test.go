// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"net/netip"
	"os"
	"strings"
	"testing"

	"tandem/internal/host/route"
)

// A private guest's packets go to other guests, to the servers, or back for the NAT. None passes the uplink in either direction,
// even on a server that forwards packets, and no routing daemon learns its address.
func TestPrivateCard(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	if err := os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0); err != nil {
		t.Fatal(err)
	}
	card, remote := cardOf("10.237.0.2"), cardOf("198.51.100.60")
	card.Private = true
	ip, own, gateway := card.Addresses[0], s.open(card.Device(), route.GatewayMAC), route.GatewayMAC
	s.keep(s.card, card, remote)
	if state := s.keep(s.card, card, remote)[ip]; state != (State{Private: true, Primary: true}) {
		t.Fatalf("the state is %+v", state)
	}
	if table := s.ip("route show table 7372"); strings.Contains(table, ip.String()) {
		t.Errorf("a routing daemon sees %s", table)
	}

	s.write(s.uplink, ping(serverMAC, routerMAC, clientIP, ip), ping(serverMAC, routerMAC, ip, guestIP), ping(serverMAC, routerMAC, clientIP, guestIP))
	if p, _ := s.next(s.guest); p.From != clientIP {
		t.Errorf("a guest gets a packet from the network with the source %v", p.From)
	}
	self, other, container := s.cluster.Self.Address(), route.IDOf("b").Address(), netip.MustParseAddr("172.17.0.2")
	for _, to := range []netip.Addr{container, clientIP, guestIP, remote.Addresses[0], other, self} {
		s.write(own, ping(gateway, gateway, ip, to))
	}
	endpoint := s.server.current(false)
	for _, want := range []struct {
		at       *os.File
		from, to netip.Addr
	}{{own, ip, clientIP}, {own, self, ip}, {s.guest, ip, guestIP}, {endpoint, ip, remote.Addresses[0]}, {endpoint, ip, other}} {
		if p, _ := s.next(want.at); p.From != want.from || p.To != want.to {
			t.Errorf("a packet from %v to %v came instead of one from %v to %v", p.From, p.To, want.from, want.to)
		}
	}

	own.Close()
	s.write(endpoint, ping(gateway, gateway, ip, clientIP), ping(gateway, gateway, ip, self))
	if p, _ := s.next(endpoint); p.From != self || p.To != ip {
		t.Errorf("the server answers a guest elsewhere with %+v", p)
	}
	s.write(s.guest, ping(gateway, gateway, guestIP, clientIP))
	if p, _ := s.next(s.uplink); p.From != guestIP {
		t.Errorf("the uplink sends %+v", p)
	}
}

// A private card is refused where its address might hide a real machine.
func TestVetPrivate(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	refusal := func(text string) string {
		c, _ := route.Parse(text)
		return Vet(c, nil).Refusal
	}
	if chosen, given := refusal("private"), refusal("private,172.17.0.9"); chosen != "" || !strings.Contains(given, "172.17.0.0/16 of eth1") {
		t.Errorf("the refusals are %q and %q", chosen, given)
	}
	s.ip("addr add 10.1.2.3/8 dev eth1")
	if chosen, given := refusal("private"), refusal("private,192.168.237.2"); !strings.Contains(chosen, "route:private,") || given != "" {
		t.Errorf("the refusals are %q and %q", chosen, given)
	}
}

// Nobody in the network can send a guest a packet in the name of a guest that would use the tunnel.
func TestForgedGuestIsDropped(t *testing.T) {
	if !isolated(t) {
		return
	}
	s := newSite(t)
	remote, neighbour := cardOf("198.51.100.60"), cardOf("192.0.2.60")
	s.keep(s.card, remote, neighbour)
	s.write(s.uplink, ping(serverMAC, routerMAC, remote.Addresses[0], guestIP), ping(serverMAC, routerMAC, neighbour.Addresses[0], guestIP))
	if p, _ := s.next(s.guest); p.From != neighbour.Addresses[0] {
		t.Errorf("the guest gets a packet from the network with the source %v", p.From)
	}
}
