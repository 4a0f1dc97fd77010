// SPDX-License-Identifier: Apache-2.0

// Package rtnl knows this machine's network devices, addresses, routes and routing rules. It reads them once, and then follows the
// kernel's notifications (rtnetlink(7)), so a look costs almost nothing while they don't change.
//
// A server that speaks BGP may have a million routes, which change all the time. Only the widest ones are kept (table.go), and a
// change of any other costs only the reading of its notification. mirror.go says when everything has to be read again.
package rtnl

import (
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
)

// The protocol numbers of tandem's own routes, which no routing daemon has. "ip route show proto 116" lists the second kind.
const (
	ProtocolGuests = 174 // to routed guests
	ProtocolDetour = 116 // to other servers over their second network
)

// State is this machine's network at one moment. Callers share its slices, and must not change them.
type State struct {
	Devices []Device
	Rules   []Rule  // in the order in which they apply
	Routes  []Route // of all tables but the local one, without tandem's own; in each table, the first that contains an address is its route
	Own     []Route // those that tandem has added
	Partial bool    // some narrow routes are left out
}

// Device is a network interface.
type Device struct {
	Index, MTU  int
	Name        string
	Kind        string // such as bridge or tuntap
	Master      int    // the index of its bridge or bond, or 0
	MAC         vswitch.MAC
	Ethernet    bool
	Loopback    bool
	Up, Carrier bool
	Addresses   []netip.Addr   // without link-local ones, in the kernel's order
	Subnets     []netip.Prefix // those of the addresses that it can send from, with their prefix lengths, the oldest first
}

// Route is an entry of a routing table.
type Route struct {
	To       netip.Prefix
	From     netip.Prefix // zero unless an IPv6 route is only for some sources
	Table    int
	Metric   int
	Protocol byte
	Throw    bool       // the lookup goes on with the next rule
	Hops     []Hop      // none for a route that rejects packets
	Source   netip.Addr // that this machine prefers for its own packets; may be zero
}

// Hop is where a route leads.
type Hop struct {
	Device int
	Router netip.Addr // zero for a directly connected subnet; an IPv4 route may have an IPv6 router
}

// Current returns the present state. It needs no rights, and any goroutine may call it. After a large table has been read, a change
// that needs another reading may take some seconds to show.
func Current() (State, error) { return shared.current() }

// shared serves the whole process, which stays in one network namespace.
var shared mirror

// Device returns the device with an index, or a zero one.
func (s State) Device(index int) Device {
	return s.find(func(d Device) bool { return d.Index == index })
}

// Named returns the device with a name, or a zero one.
func (s State) Named(name string) Device {
	return s.find(func(d Device) bool { return d.Name == name })
}

func (s State) find(matches func(Device) bool) Device {
	if at := slices.IndexFunc(s.Devices, matches); at >= 0 {
		return s.Devices[at]
	}
	return Device{}
}

// Main returns the routes of the main table.
func (s State) Main() []Route {
	return slices.DeleteFunc(slices.Clone(s.Routes), func(r Route) bool { return r.Table != unix.RT_TABLE_MAIN })
}

// LiveHop returns the first hop of a route whose device has a carrier, or else its first. It is zero if the route has none.
func (s State) LiveHop(r Route) Hop {
	switch len(r.Hops) {
	case 0:
		return Hop{}
	case 1:
		return r.Hops[0]
	}
	return r.Hops[max(0, slices.IndexFunc(r.Hops, func(h Hop) bool { return s.Device(h.Device).Carrier }))]
}

// HasRouter reports whether a route leads to a router.
func (r Route) HasRouter() bool {
	return slices.ContainsFunc(r.Hops, func(h Hop) bool { return h.Router.IsValid() })
}

// Host returns the prefix of a single address, as package netlink wants it.
func Host(ip netip.Addr) *net.IPNet {
	return &net.IPNet{IP: ip.AsSlice(), Mask: net.CIDRMask(ip.BitLen(), ip.BitLen())}
}
