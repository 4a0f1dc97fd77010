// SPDX-License-Identifier: Apache-2.0

package route

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
)

// Network is a server's devices, addresses and main routing table at one moment.
type Network struct {
	Devices []Device
	Routes  []Route // the first one that contains an address is its route
}

// Device is a network interface.
type Device struct {
	Index, MTU  int
	Name        string
	MAC         vswitch.MAC
	Ethernet    bool
	Up, Carrier bool
	Addresses   []netip.Addr // without link-local ones
}

// Route is an entry of a routing table.
type Route struct {
	To     netip.Prefix
	Device int        // an index; 0 for a route that rejects packets
	Router netip.Addr // zero for a directly connected subnet
	metric int
}

// Protocol marks the routes that tandem adds. No routing daemon has this number.
const Protocol = 174

// detourProtocol marks the daemon's routes to other servers over their second network, which is not for guests.
const detourProtocol = 116

// Survey looks at this server's network. It needs no rights.
func Survey() (n Network, err error) {
	links, err := netlink.LinkList()
	if err != nil {
		return n, fmt.Errorf("list the network devices: %w", err)
	}
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return n, fmt.Errorf("list the addresses: %w", err)
	}
	routes, err := netlink.RouteList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return n, fmt.Errorf("list the routes: %w", err)
	}
	for _, l := range links {
		n.Devices = append(n.Devices, deviceOf(l.Attrs(), addresses))
	}
	for _, r := range routes {
		if r.Protocol != Protocol && r.Protocol != detourProtocol && r.Dst != nil {
			n.Routes = append(n.Routes, routeOf(r))
		}
	}
	slices.SortStableFunc(n.Routes, func(a, b Route) int { return cmp.Or(b.To.Bits()-a.To.Bits(), a.metric-b.metric) })
	return n, nil
}

func deviceOf(a *netlink.LinkAttrs, addresses []netlink.Addr) Device {
	d := Device{Index: a.Index, MTU: a.MTU, Name: a.Name, Ethernet: a.EncapType == "ether", Up: a.Flags&net.FlagUp != 0, Carrier: a.RawFlags&unix.IFF_LOWER_UP != 0}
	copy(d.MAC[:], a.HardwareAddr)
	for _, own := range addresses {
		if ip := addrOf(own.IP); own.LinkIndex == a.Index && ip.IsGlobalUnicast() {
			d.Addresses = append(d.Addresses, ip)
		}
	}
	return d
}

func addrOf(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip) // zero for nil
	return a.Unmap()
}

func routeOf(r netlink.Route) Route {
	bits, _ := r.Dst.Mask.Size()
	hop := &netlink.NexthopInfo{LinkIndex: r.LinkIndex, Gw: r.Gw, Via: r.Via}
	if len(r.MultiPath) > 0 {
		hop = r.MultiPath[max(0, slices.IndexFunc(r.MultiPath, func(h *netlink.NexthopInfo) bool { return h.Flags&unix.RTNH_F_LINKDOWN == 0 }))]
	}
	if via, ok := hop.Via.(*netlink.Via); ok && via != nil {
		hop.Gw = via.Addr
	}
	if r.Type != unix.RTN_UNICAST {
		hop.LinkIndex = 0
	}
	return Route{netip.PrefixFrom(addrOf(r.Dst.IP), bits), hop.LinkIndex, addrOf(hop.Gw), r.Priority}
}

// Device returns the device with an index, or a zero one.
func (n Network) Device(index int) Device {
	return n.find(func(d Device) bool { return d.Index == index })
}

// Named returns the device with a name, or a zero one.
func (n Network) Named(name string) Device {
	return n.find(func(d Device) bool { return d.Name == name })
}

func (n Network) find(matches func(Device) bool) Device {
	if at := slices.IndexFunc(n.Devices, matches); at >= 0 {
		return n.Devices[at]
	}
	return Device{}
}

// Uplink returns the Ethernet device on which the network would ask for an address, or a zero one. That is the device of
// the address's subnet, and otherwise that of the widest route to a router.
func (n Network) Uplink(ip netip.Addr) (d Device, onLink bool) {
	widest := ip.BitLen() + 1
	for _, r := range n.Routes {
		switch through := n.Device(r.Device); {
		case !through.Ethernet || r.To.Addr().Is4() != ip.Is4():
		case !r.Router.IsValid() && r.To.Contains(ip):
			return through, true
		case r.Router.IsValid() && r.To.Bits() < widest:
			d, widest = through, r.To.Bits()
		}
	}
	return d, false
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
	mtu := 1500
	for _, ip := range c.Addresses {
		if d, _ := n.Uplink(ip); d.MTU >= minMTU {
			mtu = min(mtu, d.MTU)
		}
	}
	return mtu
}
