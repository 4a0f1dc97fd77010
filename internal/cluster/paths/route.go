// SPDX-License-Identifier: Apache-2.0

package paths

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
)

// protocol marks our routes: "ip route show proto 116" lists them.
const protocol = 116

// routes lists the routes that this host has added, perhaps in an earlier run.
func (w *Watch) routes() []netlink.Route {
	family, ours := netlink.FAMILY_V6, w.self[First].Addr()
	if ours.Is4() {
		family = netlink.FAMILY_V4
	}
	// A host that may not list routes has added none.
	list, _ := netlink.RouteListFiltered(family, &netlink.Route{Protocol: protocol, Src: ours.AsSlice()}, netlink.RT_FILTER_PROTOCOL|netlink.RT_FILTER_SRC)
	return list
}

func leadsTo(r netlink.Route, h Host) bool {
	return len(h) > 1 && r.Dst != nil && r.Dst.IP.Equal(h[First].Addr().AsSlice()) && r.Gw.Equal(h[Second].Addr().AsSlice())
}

// routed returns the network that carries the traffic to a host now.
func (w *Watch) routed(h Host) int {
	if len(h) > 1 && slices.ContainsFunc(w.routes(), func(r netlink.Route) bool { return leadsTo(r, h) }) {
		return Second
	}
	return First
}

// route makes the kernel's routes those that the peers need. The kernel drops a route with its interface.
func (w *Watch) route() {
	if len(w.self) == 1 && w.cleanedUp {
		return
	}
	w.cleanedUp = true
	surplus := w.routes()
	for name, p := range w.peers {
		if p.using == First {
			p.routed = false
			continue
		}
		if w.sockets[Second] == nil {
			continue
		}
		if at := slices.IndexFunc(surplus, func(r netlink.Route) bool { return leadsTo(r, p.Host) }); at >= 0 {
			surplus, p.routed = slices.Delete(surplus, at, at+1), true
			continue
		}
		err := netlink.RouteReplace(&netlink.Route{Dst: hostOnly(p.Host[First].Addr()), Gw: p.Host[Second].Addr().AsSlice(), Src: w.self[First].Addr().AsSlice(),
			LinkIndex: w.sockets[Second].device, Protocol: protocol})
		if err != nil {
			w.troubles[Second] = fmt.Errorf("no route can be added (%w): run the daemon as root, and put the second addresses into one subnet", err)
			continue
		}
		if p.routed && w.Restored != nil {
			w.Restored(name)
		}
		p.routed = true
		if first := w.sockets[First]; first != nil {
			// TCP does not repeat a packet that still waits for an ARP answer, which takes three seconds to fail.
			_ = netlink.NeighDel(&netlink.Neigh{LinkIndex: first.device, IP: p.Host[First].Addr().AsSlice()})
		}
	}
	for _, r := range surplus {
		_ = netlink.RouteDel(&r) // the next round that is due tries again
	}
}

func hostOnly(ip netip.Addr) *net.IPNet {
	return &net.IPNet{IP: ip.AsSlice(), Mask: net.CIDRMask(ip.BitLen(), ip.BitLen())}
}
