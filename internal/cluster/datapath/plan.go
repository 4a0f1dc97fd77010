// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"tandem/internal/cluster/tunnel"
	"tandem/internal/host/route"
	"tandem/internal/host/rtnl"
)

// plan is the data path that a server's network and the cluster's cards call for.
type plan struct {
	network  route.Network
	endpoint route.Device
	self     netip.Addr // from which this server talks to private guests
	guests   []guest
	refused  map[netip.Addr]error // addresses that this server needs itself
	uplinks  []route.Device
}

// guest is one address of a card.
type guest struct {
	Card
	ip       netip.Addr
	net      netip.Prefix // the card's prefix that ip stands for, or ip alone
	tap, lan route.Device // zero if there is none
	onLink   bool
	shared   bool   // every server is on that LAN, so ARP or neighbour discovery finds the guest wherever it runs
	tunnel   string // a device other than Ethernet to which a rule sends the guest's packets
}

func newGuest(network route.Network, c Card, ip netip.Addr) guest {
	g := guest{Card: c, ip: ip, net: c.Range(ip), tap: network.Named(c.Device())}
	if c.Private {
		return g
	}
	g.lan, g.onLink = network.Uplink(ip)
	exits := network.Exits(ip)
	if at := slices.IndexFunc(exits, func(r rtnl.Route) bool { return r.To.Bits() == 0 }); at >= 0 && exits[at].Table != unix.RT_TABLE_MAIN {
		if d := network.Device(network.LiveHop(exits[at]).Device); !d.Ethernet {
			g.tunnel = d.Name
		}
	}
	return g
}

func newPlan(network route.Network, cards []Card, cluster Cluster) plan {
	p := plan{network: network, endpoint: network.Named(streamDevice.Name), self: cluster.Self.Address(), refused: map[netip.Addr]error{}}
	if cluster.HasTunnelProcess {
		p.endpoint = network.Named(tunnel.Device.Name)
	}
	for _, c := range cards {
		for _, ip := range c.Addresses {
			if err := checkRange(network, c.Range(ip)); err != nil {
				p.refused[ip] = err
				continue
			}
			g := newGuest(network, c, ip)
			g.shared = g.onLink && !c.HasAgent && cluster.isOn(g.lan)
			p.guests = append(p.guests, g)
		}
	}
	if len(p.guests) == 0 {
		return p
	}
	used := map[int]bool{}
	noteRouters := func(routes []rtnl.Route) {
		for _, r := range routes {
			for _, h := range r.Hops {
				used[h.Device] = used[h.Device] || h.Router.IsValid()
			}
		}
	}
	noteRouters(network.Main())
	for _, g := range p.guests {
		noteRouters(network.Exits(g.ip))
		used[g.lan.Index] = true
	}
	p.uplinks = slices.DeleteFunc(slices.Clone(network.Devices), func(d route.Device) bool { return !d.Ethernet || !used[d.Index] })
	return p
}

// isOn reports whether each other server has an address in a subnet of a device.
func (c Cluster) isOn(lan route.Device) bool {
	isNeighbour := func(ip netip.Addr) bool {
		return slices.ContainsFunc(lan.Subnets, func(subnet netip.Prefix) bool { return subnet.Contains(ip) })
	}
	return !slices.ContainsFunc(c.Others, func(server []netip.Addr) bool { return !slices.ContainsFunc(server, isNeighbour) })
}

// sharesLAN reports whether the packets between two guests pass no router, wherever those run.
func (g guest) sharesLAN(other guest) bool {
	return g.shared && other.shared && g.lan.Index == other.lan.Index
}

// CheckAddress refuses an address that a server needs itself: the address of a router, the oldest address of a device, or the
// first or last address of a subnet. A provider's agent may add the guest's address to a device, but never as its oldest.
func CheckAddress(network route.Network, ip netip.Addr) error { return checkRange(network, only(ip)) }

func checkRange(network route.Network, wanted netip.Prefix) error {
	ip := wanted.Addr()
	for _, r := range network.Routes {
		isSubnet := len(r.Hops) > 0 && !r.HasRouter() && r.To.Bits() > 0 && r.To.Bits() < 31
		inSubnet := wanted.IsSingleIP() && ip.Is4() && isSubnet && r.To.Contains(ip)
		switch {
		case slices.ContainsFunc(r.Hops, func(h rtnl.Hop) bool { return wanted.Contains(h.Router) }):
			return fmt.Errorf("%s the address of this server's router: give the VM an unused one", route.IsOrContains(wanted))
		case inSubnet && (r.To.Addr() == ip || !r.To.Contains(ip.Next())):
			return fmt.Errorf("%v is the first or the last address of the subnet %v: give the VM one between those", ip, r.To)
		}
	}
	for _, d := range network.Devices {
		own := slices.DeleteFunc(slices.Clone(d.Addresses), func(own netip.Addr) bool { return own.Is4() != ip.Is4() })
		if ip.Is6() { // Linux lists the newest IPv6 address first
			slices.Reverse(own)
		}
		if d.Ethernet && len(own) > 0 && wanted.Contains(own[0]) {
			return fmt.Errorf("%s this server's own address on %s: give the VM an unused one. If the address is meant for the VM, "+
				"remove it from the server's network configuration, where cloud-init puts it on EC2; tandem doctor names the file", route.IsOrContains(wanted), d.Name)
		}
	}
	return nil
}

func (p plan) isUplink(device int) bool {
	return slices.ContainsFunc(p.uplinks, func(d route.Device) bool { return d.Index == device })
}

func (p plan) isGuest(ip netip.Addr) bool {
	return slices.ContainsFunc(p.guests, func(g guest) bool { return g.net.Contains(ip) })
}

// own lists the addresses of one IP version that some devices have. An address that a guest also has belongs to the guest.
func (p plan) own(devices []route.Device, is4 bool) (list []netip.Addr) {
	for _, d := range devices {
		list = append(list, d.Addresses...)
	}
	return slices.DeleteFunc(list, func(ip netip.Addr) bool { return ip.Is4() != is4 || p.isGuest(ip) })
}

// public returns the devices at whose addresses a guest may reach the server: its uplinks. If those have no address, as with unnumbered BGP,
// the network knows the server by the addresses of its loopback device.
func (p plan) public(is4 bool) []route.Device {
	if len(p.own(p.uplinks, is4)) > 0 {
		return p.uplinks
	}
	return slices.DeleteFunc(slices.Clone(p.network.Devices), func(d route.Device) bool { return !d.Loopback })
}

// sourceFor returns the address from which the server talks to a guest that runs on it, or zero. Linux might choose a private one,
// which the guest could not answer.
func (p plan) sourceFor(g guest) (source netip.Addr) {
	for _, d := range append([]route.Device{g.lan}, p.public(g.ip.Is4())...) {
		for _, subnet := range d.Subnets {
			switch ip := subnet.Addr(); {
			case ip.Is4() != g.ip.Is4() || p.isGuest(ip):
			case subnet.Contains(g.ip):
				return ip
			default:
				source = cmp.Or(source, ip)
			}
		}
	}
	return source
}

// exit is a route as a program knows it.
type exit struct {
	to     netip.Prefix
	device int        // an uplink; 0 drops the packet
	router netip.Addr // zero if the kernel finds it
}

// maxExits bounds a program's routes to routers. It keeps the widest ones, and all those of the server's own subnets.
const maxExits = rtnl.Widest

// exits returns the routes for the packets from a guest's address.
func (p plan) exits(ip netip.Addr) (list []exit) {
	routes := p.network.Exits(ip)
	if at := slices.IndexFunc(routes, func(r rtnl.Route) bool { return r.To.Bits() == 0 }); at >= 0 {
		routes = routes[:at+1]
	}
	routed := slices.DeleteFunc(slices.Clone(routes), func(r rtnl.Route) bool { return !r.HasRouter() })
	slices.SortStableFunc(routed, func(a, b rtnl.Route) int { return a.To.Bits() - b.To.Bits() })
	omitted := map[netip.Prefix]bool{}
	for _, r := range routed[min(len(routed), maxExits):] {
		omitted[r.To] = true
	}
	for _, r := range routes {
		if !r.HasRouter() || !omitted[r.To] {
			list = append(list, p.exitOf(r))
		}
	}
	if len(omitted) > 0 && routed[0].To.Bits() > 0 { // a full table of BGP needs no default route, and the kernel knows the rest of it
		list = append(list, exit{to: netip.PrefixFrom(ip, 0).Masked(), device: p.exitOf(routed[0]).device})
	}
	return list
}

func (p plan) exitOf(r rtnl.Route) exit {
	hop := p.network.LiveHop(r)
	switch isElsewhere := func(h rtnl.Hop) bool { return h.Device != hop.Device }; {
	case !p.isUplink(hop.Device):
		return exit{to: r.To}
	case r.To.Addr().Is6() && slices.ContainsFunc(r.Hops, isElsewhere): // for IPv6, the kernel might pick the router of another device
		return exit{r.To, hop.Device, hop.Router}
	}
	return exit{to: r.To, device: hop.Device}
}

// routes lets the server itself reach the guests that run on it, and tells a routing daemon what to announce.
func (p plan) routes() (list []entry) {
	for _, g := range p.guests {
		if g.Private {
			list = append(list, p.privateRoutes(g)...)
		}
		if g.lan.Index == 0 { // the card is private, or the server may lack that IP version
			continue
		}
		if g.tap.Up {
			list = append(list, entry{place{g.net, g.tap.Index, unix.RT_TABLE_MAIN, 1}, p.sourceFor(g)})
		}
		if g.tap.Up && g.tap.Carrier && !g.Stuck {
			list = append(list, entry{place: place{g.net, g.tap.Index, Table, primaryMetric}})
		}
		if g.Announced && p.endpoint.Up {
			list = append(list, entry{place: place{g.net, p.endpoint.Index, Table, ingressMetric}})
		}
	}
	return list
}

// states returns the state of each address. Its arguments are the errors that concern all addresses, one device, and one address.
func (p plan) states(common error, devices map[int]error, routes map[netip.Prefix]error) map[netip.Addr]State {
	all := map[netip.Addr]State{}
	for ip, err := range p.refused {
		all[ip] = State{Trouble: err}
	}
	for _, g := range p.guests {
		all[g.ip] = State{Uplink: g.lan.Name, OnLink: g.onLink, Primary: g.tap.Carrier, Private: g.Private, Trouble: cmp.Or(common, g.trouble(), devices[g.lan.Index], devices[g.tap.Index], devices[p.endpoint.Index], routes[g.net])}
	}
	return all
}

func (g guest) trouble() error {
	switch {
	case g.Private:
	case g.lan.Index == 0:
		return fmt.Errorf("no Ethernet device has a subnet with %v, or a route to a router of that IP version: check this server's addresses and routes", g.ip)
	case g.tunnel != "":
		return fmt.Errorf("an ip rule sends the packets of %v through %s, which is no Ethernet device: give the VM an address that arrives on one", g.ip, g.tunnel)
	case !g.lan.Carrier:
		return fmt.Errorf("%s has no carrier: check the cable and the switch port", g.lan.Name)
	case g.lan.MTU < g.MTU:
		return fmt.Errorf("the guest sends packets of %d bytes, and %s takes only %d: raise its MTU, or add mtu=%[3]d to the card", g.MTU, g.lan.Name, g.lan.MTU)
	}
	return nil
}
