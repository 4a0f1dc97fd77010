// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"slices"

	"tandem/internal/cluster/registry"
)

// lan has everything that decides which frames arrive. Sites and faults that differ only in name give the same lan.
type lan struct {
	tag                    Tagging
	route                  route
	ports                  [3]port // of the machines
	dhcp, port, deaf       bool    // as in Site
	told, proxy, evpn      bool
	private                bool // the guest is behind no port
	firewall               bool
	hungService, hungGuest bool
	deadService            bool
	deadDHCP, deadNetwork  bool
	moved, duplicated      bool // the guest's address
}

// route is how the hosts' own IP packets get to the guest.
type route int

const (
	noRoute route = iota
	direct
	throughRouter
)

// port is what a machine's switch port drops in the guest's VLAN.
type port struct {
	in, out            bool
	large              bool
	fromGuest, toGuest bool
	cluster            bool // it drops the cluster's own traffic too
}

// lanOf returns the LAN of a site with some faults.
func lanOf(s Site, faults []Action) lan {
	l := lan{tag: s.Tag, dhcp: s.DHCP, port: s.Port, deaf: s.Deaf, told: s.Told, proxy: s.ProxyARP, evpn: s.EVPN, private: s.isPrivate()}
	switch {
	case s.Tag == Untagged && !s.TwoNetworks, s.isRouted(), s.isPrivate():
		l.route = direct
	case s.Witness == Routed && s.Port && !s.Firewall:
		l.route = throughRouter
	}
	has := func(kind Kind, machine string) bool { return slices.Contains(faults, Action{kind, machine}) }
	l.firewall, l.deadService, l.deadDHCP = s.Firewall && l.route == direct, has(DeadService, ""), has(DeadDHCP, "") && s.DHCP
	l.hungService, l.hungGuest = has(HungService, "") && !l.deadService, has(HungGuest, "")
	l.deadNetwork = has(DeadNetwork, "")
	l.moved, l.duplicated = has(NewAddress, ""), has(Duplicate, "")
	for i, m := range names {
		absent := has(NoVLAN, m) || m == witness && (s.Witness != Inside || s.Shape != registry.Witnessed)
		p := port{in: absent || has(LossIn, m), out: absent || has(LossOut, m), large: has(SmallMTU, m)}
		lossy := has(LossIn, m) || has(LossOut, m)
		lacksHostVLAN, dropsHostFrames := has(NoVLAN, m) && s.Tag == Untagged, p.large && !s.Jumbo
		breaksSharedNetwork := lossy || lacksHostVLAN || dropsHostFrames
		p.cluster = has(Cable, m) || !s.TwoNetworks && breaksSharedNetwork
		if m != witness {
			p.fromGuest, p.toGuest = has(StickyMAC, m) || has(BlockedMAC, m), has(BlockedMAC, m)
		}
		dropsAll := p.in && p.out || m == witness && !p.passes()
		if p.cluster || dropsAll {
			p = port{in: true, out: true, cluster: p.cluster}
		}
		l.ports[i] = p
	}
	l.deaf = l.deaf || s.isRouted() && l.ports[2] != port{} // its only third party is the witness
	return l
}

// passes reports whether a small question and its answer get through.
func (p port) passes() bool { return !p.in && !p.out }

// passesGuest reports the same of a guest behind the port.
func (p port) passesGuest() bool { return p.passes() && !p.fromGuest && !p.toGuest }

// serves reports whether the client would be served by a guest that has booted on a host.
func (l lan) serves(host int) bool {
	works := !l.serviceFails() && !l.deadNetwork
	reached := l.private || l.ports[host].passesGuest() && !l.ports[host].large
	hasAddress := !l.deadDHCP && !l.moved && !l.duplicated
	return works && reached && hasAddress
}

// serviceFails reports whether the service gives no answer even inside the guest.
func (l lan) serviceFails() bool {
	return l.deadService || l.hungService || l.hungGuest
}

// hasQuorum reports whether at least two machines can talk to each other.
func (l lan) hasQuorum() bool {
	return len(slices.DeleteFunc(l.ports[:], func(p port) bool { return p.cluster })) >= 2
}
