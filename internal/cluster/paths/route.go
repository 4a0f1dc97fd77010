// SPDX-License-Identifier: Apache-2.0

package paths

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"tandem/internal/host/rtnl"
)

// routes lists the routes that this host has added, perhaps in an earlier run.
func (w *Watch) routes() []rtnl.Route {
	state, _ := rtnl.Current() // a host that may not list routes has added none
	return slices.DeleteFunc(slices.Clone(state.Own), func(r rtnl.Route) bool {
		return r.Protocol != rtnl.ProtocolDetour || r.Source != w.self[First].Addr() || len(r.Hops) != 1
	})
}

func leadsTo(r rtnl.Route, h Host) bool {
	return len(h) > 1 && r.To.Addr() == h[First].Addr() && r.Hops[0].Router == h[Second].Addr()
}

// routed returns the network that carries the traffic to a host now.
func (w *Watch) routed(h Host) int {
	if len(h) > 1 && slices.ContainsFunc(w.routes(), func(r rtnl.Route) bool { return leadsTo(r, h) }) {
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
		if at := slices.IndexFunc(surplus, func(r rtnl.Route) bool { return leadsTo(r, p.Host) }); at >= 0 {
			surplus, p.routed = slices.Delete(surplus, at, at+1), true
			continue
		}
		err := netlink.RouteReplace(w.detour(p.Host[First].Addr(), rtnl.Hop{Device: w.sockets[Second].device, Router: p.Host[Second].Addr()}))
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
		_ = netlink.RouteDel(w.detour(r.To.Addr(), r.Hops[0])) // the next round that is due tries again
	}
}

func (w *Watch) detour(to netip.Addr, hop rtnl.Hop) *netlink.Route {
	return &netlink.Route{Dst: rtnl.Host(to), Gw: hop.Router.AsSlice(), Src: w.self[First].Addr().AsSlice(), LinkIndex: hop.Device, Protocol: rtnl.ProtocolDetour}
}
