// SPDX-License-Identifier: Apache-2.0

package route

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"tandem/internal/host/rtnl"
)

// Network is a server's devices, addresses and routes at one moment, as they concern routed guests.
type Network struct{ rtnl.State }

// Device is a network interface.
type Device = rtnl.Device

// Survey looks at this server's network. It needs no rights, and is cheap after its first call.
func Survey() (Network, error) {
	state, err := rtnl.Current()
	return Network{state}, err
}

// Exits returns the routes for the packets from a guest's address: the first that contains a destination is its route. They are those
// that the server would use if it had that address itself. But a guest takes no part in a VPN that has a table of its own.
func (n Network) Exits(ip netip.Addr) []rtnl.Route {
	return n.RoutesFrom(ip, func(r rtnl.Route) bool { return len(r.Hops) == 0 || n.Device(n.LiveHop(r).Device).Ethernet })
}

// Uplink returns the Ethernet device on which the network would ask for an address, or a zero one. That is the device of
// the address's subnet, and otherwise that of the widest route to a router.
func (n Network) Uplink(ip netip.Addr) (d Device, onLink bool) {
	widest := ip.BitLen() + 1
	for _, r := range slices.Concat(n.Exits(ip), n.Main()) {
		isSubnet, isWider := !r.HasRouter() && r.To.Contains(ip), r.HasRouter() && r.To.Bits() < widest
		if r.To.Addr().Is4() != ip.Is4() || !isSubnet && !isWider {
			continue
		}
		switch through := n.Device(n.LiveHop(r).Device); {
		case !through.Ethernet:
		case isSubnet:
			return through, true
		default:
			d, widest = through, r.To.Bits()
		}
	}
	return d, false
}

// routersFor lists the routers of a guest's widest route through its uplink, as far as they have its IP version.
func (n Network) routersFor(ip netip.Addr, uplink int) (list []netip.Addr) {
	widest := ip.BitLen()
	for _, r := range n.Exits(ip) {
		for _, h := range r.Hops {
			if h.Device != uplink || h.Router.BitLen() != ip.BitLen() || r.To.Bits() > widest {
				continue
			}
			if r.To.Bits() < widest {
				list, widest = nil, r.To.Bits()
			}
			if !slices.Contains(list, h.Router) {
				list = append(list, h.Router)
			}
		}
	}
	return list
}

// IsOwn reports whether this machine has an address itself, so that its packets for it never leave.
func IsOwn(ip netip.Addr) bool {
	routes, _ := netlink.RouteGet(ip.AsSlice()) // an error means that there is no route
	return len(routes) > 0 && routes[0].Type == unix.RTN_LOCAL
}

// MTUFor returns the size of the largest packet that the guest of a card may send.
func (n Network) MTUFor(c Config) int {
	if c.MTU != 0 {
		return c.MTU
	}
	mtu := usualMTU
	for _, ip := range c.Addresses {
		if d, _ := n.Uplink(ip); d.MTU >= minMTU {
			mtu = min(mtu, d.MTU)
		}
	}
	return mtu
}
