// SPDX-License-Identifier: Apache-2.0

package route

import (
	"crypto/sha256"
	"iter"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"tandem/internal/core/drops"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// No packet with the address of a private card ever passes an uplink. The gateway sends all of the guest's packets to its tap as usual,
// and the tap's filter decides:
//
//	for a routed guest    to that guest's tap, or through the tunnel
//	for a server          the same; each server has an address of its own for that, in Servers
//	for the outside       back to the gateway, whose outlet opens a connection from the server's address (NAT)
//
// So the gateway does not need to know the other guests, and a new primary can't mistake their connections for those of the NAT.

var (
	// Pool has the addresses that the cluster gives to private cards.
	Pool = netip.MustParsePrefix("10.237.0.0/16")
	// Servers has the addresses from which the servers talk to private guests. The clouds' metadata services are outside it.
	Servers = netip.MustParsePrefix("169.254.0.0/17")
)

// Address returns a server's address in Servers. It avoids 169.254.0.0/24, which the gateway and the checks of the LAN use.
func (id ServerID) Address() netip.Addr {
	return netip.AddrFrom4([4]byte{169, 254, 1 + id[0]%127, id[1]})
}

// PoolFor yields the addresses of the Pool in the order in which a VM tries them. The first depends on its name, so VMs that are
// created at the same time seldom want the same, and a new VM seldom gets the address of one that was just deleted.
func PoolFor(vm string) iter.Seq[netip.Addr] {
	sum := sha256.Sum256([]byte(vm))
	return func(yield func(netip.Addr) bool) {
		b := Pool.Addr().As4()
		for i := range 1 << 16 {
			be.PutUint16(b[2:], be.Uint16(sum[:])+uint16(i))
			if isPlain := b[3] > 1 && b[3] < 254; isPlain && !yield(netip.AddrFrom4(b)) { // neither it nor its gateway ends in 0 or 255
				return
			}
		}
	}
}

// mayReach reports whether the gateway passes on a packet for an address.
func (c Config) mayReach(ip netip.Addr) bool {
	return ip.IsGlobalUnicast() && !c.Owns(ip) || c.Private && Servers.Contains(ip)
}

// translate gives the outlet a packet that the tap's filter has sent back. There is no NAT for other protocols.
func (g *gateway) translate(p packet.IP, f event.Frame) {
	switch {
	case !g.Private || !g.Has(p.From):
	case slices.Contains(g.directory.Load().Machines, p.To):
		g.drop(drops.Machine, p)
	case p.Protocol == packet.TCP || p.Protocol == packet.UDP:
		g.outlet(f)
	}
}

// leavesByEthernet reports whether this server's own packets for an address leave through an Ethernet device. The filter knows only
// the guest's routes, and the NAT's sockets might take those of a VPN.
func leavesByEthernet(ip netip.Addr) bool {
	routes, _ := netlink.RouteGet(ip.AsSlice()) // an error means that there is no route
	network, _ := Survey()                      // without it, there is no device
	return len(routes) > 0 && routes[0].Type == unix.RTN_UNICAST && network.Device(routes[0].LinkIndex).Ethernet
}
