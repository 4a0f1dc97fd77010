// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"net/netip"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/test/machines"
)

// VLAN is the guest's VLAN, at a site that has one.
const VLAN = 20

var (
	usualAddress   = machines.FirstAddress
	otherAddress   = netip.MustParseAddr("192.0.2.51")
	privateAddress = netip.MustParseAddr("10.237.0.50")
	linkLocal      = netip.MustParseAddr("fe80::50")
	theClient      = registry.Station{MAC: "02:00:00:00:00:64", IP: netip.MustParseAddr("192.0.2.100")}
	theRouter      = netip.MustParseAddr("192.0.2.1")
	routerMAC      = "02:00:00:00:00:01"
	theDuplicate   = registry.Station{MAC: "02:00:00:00:09:99", IP: usualAddress}
)

// guest is the VM's operating system since its start.
type guest struct {
	booted time.Time
	ip     netip.Addr
	used   []control.CardAddress // as its primary has seen
	found  bool                  // the client knows its MAC address
}

func (s *simulation) guestIsUp() bool {
	return s.primary != none && time.Since(s.guest.booted) >= bootTime && !s.lan.hungGuest
}

func (g *guest) reboot() { g.booted, g.ip = time.Now(), netip.Addr{} }

func (s *simulation) guestIsOnline() bool {
	return s.guestIsUp() && !s.live.Guest.LinkDown && !s.lan.deadNetwork
}

// isNewSecond reports whether a tick is the first of its second.
func isNewSecond() bool { return time.Now().Nanosecond() == 0 }

func (s *simulation) isServed() bool {
	return s.guestIsOnline() && s.guest.ip == s.site.address() && s.lan.serves(s.primary)
}

// guestTag is the tag that the guest gives its frames.
func (s *simulation) guestTag() uint16 {
	if s.lan.tag == ByGuest {
		return VLAN
	}
	return 0
}

// runGuest gives the guest its address, and has the client look for it.
func (s *simulation) runGuest() {
	g := &s.guest
	if s.guestIsOnline() {
		switch p := s.lan.ports[s.primary]; {
		case s.lan.deadDHCP: // the lease is short
			g.ip = netip.Addr{}
		case s.lan.dhcp && !p.passesGuest():
		case s.lan.moved:
			g.ip = otherAddress
		default:
			g.ip = s.site.address()
		}
		a := control.CardAddress{VLAN: s.guestTag(), IP: g.ip}
		if speaks := s.lan.dhcp || s.lan.private || !s.lan.ports[s.primary].in; g.ip.IsValid() && speaks && !slices.Contains(g.used, a) {
			g.used = append(slices.DeleteFunc(g.used, func(a control.CardAddress) bool { return a.IP == linkLocal }), a)
		}
		if len(g.used) == 0 {
			a.IP = linkLocal
			g.used = append(g.used, a)
		}
	}
	if s.guestIsUp() && g.ip.IsValid() {
		s.table = g.ip
	}
	for i := range min(2, len(s.Machines)) {
		hearsClient := !s.lan.private && s.isUp(i) && !s.lan.ports[i].in
		if !g.found && isNewSecond() && hearsClient {
			s.overhear(i, theClient, true)
		}
	}
	answersARP := s.guestIsUp() && g.ip == usualAddress && s.lan.ports[s.primary].passesGuest()
	g.found = answersARP || s.lan.duplicated && g.found
}

func (s *simulation) overhear(i int, from registry.Station, broadcast bool) {
	a := probe.ARP{LAN: probe.LAN{Bridge: "br0"}, From: from, Device: "eth0", Uplink: true, Broadcast: broadcast}
	if s.lan.tag != Untagged {
		a.LAN.VLAN = VLAN
	}
	if s.site.isRouted() {
		a.LAN.Bridge, a.Uplink = "", false
	}
	s.Machines[i].Overhear(a)
}

// Ask returns the outcome of a host's question on the simulated LAN.
func (s *simulation) Ask(m *machines.Machine, q probe.Question) (o probe.Outcome) {
	i := indexOf(m)
	l, here := s.lan, s.lan.ports[i]
	if q.Check.Protocol == vmspec.Command {
		if s.hungAgent || i != s.primary {
			return o
		}
		o.Refused = s.guestIsUp() && (l.deadService || l.hungService)
		if s.guestIsUp() && !o.Refused {
			o.Answering = q.Stations
		}
		return o
	}
	if q.Segment.VLAN != s.guestTag() && q.Test != client.TestPort {
		return o
	}
	outside := s.guestIsOnline() && l.ports[s.primary].passesGuest()
	reached := s.guestIsOnline() && i == s.primary || outside && here.passes() && !here.toGuest
	if l.private {
		reached = s.guestIsOnline() && (i == s.primary || m.Tunnels(s.Machines[s.primary]))
	}
	for _, to := range q.Stations {
		own, answers := to.IP.IsValid() && to.IP == s.guest.ip, false
		neighbour := to == theClient && !l.deaf && here.passes()
		switch q.Test {
		case client.TestAddress:
			answers = reached && (own || to.IP == linkLocal) && s.carriesProbe(i)
			if answers && m.Name == witness {
				s.confirmed[s.live] = time.Now()
			}
			overLAN := s.primary != none && i != s.primary
			if l.evpn && overLAN && to.IP == s.table {
				answers = here.passes() && !here.toGuest && l.ports[s.primary].passesGuest()
			}
		case client.TestCheck:
			arrives := own && reached
			routerAnswersFirst := l.proxy && (i != s.primary || !arrives)
			otherAnswers := here.passes() && (l.duplicated || routerAnswersFirst)
			o.Impossible = otherAnswers
			o.Refused = !otherAnswers && arrives && (l.deadService || l.hungService)
			answers = !otherAnswers && arrives && !o.Refused
		case client.TestPing:
			answers, o.Impossible = reached && own && !l.firewall, l.route != direct || !to.IP.Is4()
		case client.TestPort:
			hasPath := l.route == direct && reached || l.route == throughRouter && outside
			arrives := own && !l.firewall && hasPath
			reachesLAN := l.route == throughRouter || l.route == direct && here.passes()
			duplicateRefuses := l.duplicated && to.IP == usualAddress && reachesLAN
			o.Routed = l.route != direct && to.IP.IsValid()
			o.Refused = arrives && l.deadService || duplicateRefuses
			answers = arrives && !o.Refused
		case client.TestNeighbour:
			answers = neighbour
		case client.TestFullSize:
			answers = neighbour && !here.large
		case client.TestGuestMAC:
			answers = neighbour && here.passesGuest()
		case client.TestUnique:
			if l.duplicated && to.IP == usualAddress && here.passes() {
				s.overhear(i, theDuplicate, false)
			}
			if l.proxy && here.passes() {
				s.overhear(i, registry.Station{MAC: routerMAC, IP: to.IP}, false)
			}
		}
		if answers {
			o.Answering = append(o.Answering, to)
		}
	}
	return o
}
