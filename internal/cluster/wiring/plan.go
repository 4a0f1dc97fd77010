// SPDX-License-Identifier: Apache-2.0

package wiring

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"tandem/internal/host/route"
)

// maxRoutes bounds the routes that a program knows. It keeps the widest ones, and those of the server's own subnets.
const maxRoutes = 256

// plan is the wiring that a server's network and the cluster's cards call for.
type plan struct {
	network route.Network
	door    route.Device
	guests  []guest
	refused map[netip.Addr]error // addresses that this server needs itself
	uplinks []route.Device
}

// guest is one address of a card.
type guest struct {
	Card
	ip       netip.Addr
	tap, lan route.Device // zero if there is none
	onLink   bool
}

func newPlan(network route.Network, cards []Card) plan {
	p := plan{network: network, door: network.Named(doorName), refused: map[netip.Addr]error{}}
	for _, c := range cards {
		for _, ip := range c.Addresses {
			if err := CheckAddress(network, ip); err != nil {
				p.refused[ip] = err
				continue
			}
			g := guest{Card: c, ip: ip, tap: network.Named(c.Device())}
			g.lan, g.onLink = network.Uplink(ip)
			p.guests = append(p.guests, g)
		}
	}
	for _, d := range network.Devices {
		leadsOut := func(r route.Route) bool { return r.Device == d.Index && r.Router.IsValid() }
		isLAN := func(g guest) bool { return g.lan.Index == d.Index }
		isUsed := slices.ContainsFunc(network.Routes, leadsOut) || slices.ContainsFunc(p.guests, isLAN)
		if d.Ethernet && len(p.guests) > 0 && isUsed {
			p.uplinks = append(p.uplinks, d)
		}
	}
	return p
}

// CheckAddress refuses an address that a server needs itself: the address of a router, the oldest address of a device, or the
// first or last address of a subnet. A provider's agent may add the guest's address to a device, but never as its oldest.
func CheckAddress(network route.Network, ip netip.Addr) error {
	for _, r := range network.Routes {
		isSubnet := !r.Router.IsValid() && r.To.Bits() > 0 && r.To.Bits() < 31
		inSubnet := ip.Is4() && isSubnet && r.To.Contains(ip)
		switch {
		case r.Router == ip:
			return fmt.Errorf("%v is the address of this server's router: give the VM an unused one", ip)
		case inSubnet && (r.To.Addr() == ip || !r.To.Contains(ip.Next())):
			return fmt.Errorf("%v is the first or the last address of the subnet %v: give the VM one between those", ip, r.To)
		}
	}
	for _, d := range network.Devices {
		own := slices.DeleteFunc(slices.Clone(d.Addresses), func(own netip.Addr) bool { return own.Is4() != ip.Is4() })
		if ip.Is6() { // Linux lists the newest IPv6 address first
			slices.Reverse(own)
		}
		if d.Ethernet && len(own) > 0 && own[0] == ip {
			return fmt.Errorf("%v is this server's own address on %s: give the VM an unused one", ip, d.Name)
		}
	}
	return nil
}

func (p plan) isUplink(device int) bool {
	return slices.ContainsFunc(p.uplinks, func(d route.Device) bool { return d.Index == device })
}

// own lists the server's own addresses. An address that a guest also has belongs to the guest.
func (p plan) own() (list []netip.Addr) {
	for _, d := range p.network.Devices {
		for _, ip := range d.Addresses {
			if !slices.ContainsFunc(p.guests, func(g guest) bool { return g.ip == ip }) {
				list = append(list, ip)
			}
		}
	}
	return list
}

// exits returns the routes of one family that a program has to know.
func (p plan) exits(is4 bool) []route.Route {
	list := slices.DeleteFunc(slices.Clone(p.network.Routes), func(r route.Route) bool {
		return r.To.Addr().Is4() != is4 || r.To.Addr().IsLinkLocalUnicast() || r.To.Addr().IsMulticast()
	})
	excess := len(list) - maxRoutes
	return slices.DeleteFunc(list, func(r route.Route) bool {
		if excess > 0 && r.Router.IsValid() {
			excess--
			return true
		}
		return false
	})
}

// routes lets the server itself reach the guests that run on it, and tells a routing daemon what to announce.
func (p plan) routes() (list []entry) {
	for _, g := range p.guests {
		if g.lan.Index == 0 { // the server may lack that IP version
			continue
		}
		if g.tap.Up {
			list = append(list, entry{g.ip, g.tap.Index, unix.RT_TABLE_MAIN, 1})
		}
		if g.tap.Up && g.tap.Carrier && !g.Stuck {
			list = append(list, entry{g.ip, g.tap.Index, Table, primaryMetric})
		}
		if g.Announced && p.door.Up {
			list = append(list, entry{g.ip, p.door.Index, Table, entranceMetric})
		}
	}
	return list
}

// states returns the state of each address. Its arguments are the errors that concern all addresses, one device, and one address.
func (p plan) states(common error, devices map[int]error, routes map[netip.Addr]error) map[netip.Addr]State {
	all := map[netip.Addr]State{}
	for ip, err := range p.refused {
		all[ip] = State{Trouble: err}
	}
	for _, g := range p.guests {
		all[g.ip] = State{Uplink: g.lan.Name, OnLink: g.onLink, Primary: g.tap.Carrier, Trouble: cmp.Or(common, g.trouble(), devices[g.lan.Index], devices[g.tap.Index], devices[p.door.Index], routes[g.ip])}
	}
	return all
}

func (g guest) trouble() error {
	switch {
	case g.lan.Index == 0:
		return fmt.Errorf("no Ethernet device has a subnet with %v, or a route to a router of that IP version: check this server's addresses and routes", g.ip)
	case !g.lan.Carrier:
		return fmt.Errorf("%s has no carrier: check the cable and the switch port", g.lan.Name)
	case g.lan.MTU < g.MTU:
		return fmt.Errorf("the guest sends packets of %d bytes, and %s takes only %d: raise its MTU, or add mtu=%[3]d to the card", g.MTU, g.lan.Name, g.lan.MTU)
	}
	return nil
}
