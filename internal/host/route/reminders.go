// SPDX-License-Identifier: Apache-2.0

package route

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"tandem/internal/core/vswitch"
	"tandem/internal/host/rtnl"
)

// A routed guest's MAC address on the LAN changes in a failover, and a router may keep the old one for hours. So the primary keeps
// reminding the LAN of an address in its subnet. A reminder is an announcement, and a question to a router from the guest's address.
// That question also reaches a router that gets no broadcasts or ignores announcements (RFC 826, "Packet Reception"; RFC 4861 §7.2.3),
// and its answer shows that the router has heard.
//
// A reminder is two ARP packets, and a server may send only one a second for this (package lan). So its primaries take turns, by
// the clock and the order of their taps. They need no daemon for that.
const (
	turnTime   = 2 * time.Second
	leastTurns = 5 // in a round

	// After eagerTime, a primary whose routers have answered uses only one of its turns in calmRounds.
	eagerTime  = 5 * time.Minute
	calmRounds = 6

	answerTime = time.Second // of a router
)

// hasTurn reports whether the primary with some tap may send its reminders now.
func (n Network) hasTurn(tap string, now time.Time, calm bool) bool {
	taps := slices.DeleteFunc(slices.Clone(n.Devices), func(d Device) bool { return d.MAC != GatewayMAC || !d.Carrier })
	turn, turns := now.UnixNano()/int64(turnTime), int64(max(len(taps), leastTurns))
	place := slices.IndexFunc(taps, func(d Device) bool { return d.Name == tap })
	return turn%turns == int64(place) && (!calm || turn/turns%calmRounds == 0)
}

// routers are those on the LAN of one address. Any goroutine may call its methods.
type routers struct {
	mu     sync.Mutex
	onLink bool
	list   []vswitch.Station // with a zero MAC address if the server knows none
	turn   int
	asked  map[netip.Addr]time.Time // when each was first asked; zero once it has answered
}

// survey looks for the routers of an address.
func (r *routers) survey(n Network, ip netip.Addr) {
	uplink, onLink := n.Uplink(ip)
	var list []vswitch.Station
	if onLink {
		known := rtnl.Neighbours(uplink.Index)
		for _, router := range n.routersFor(ip, uplink.Index) {
			list = append(list, vswitch.Station{MAC: known[router], IP: router})
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.onLink, r.list = onLink, list
}

func (r *routers) hasLAN() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.onLink
}

// next returns the router that is to be asked now.
func (r *routers) next(now time.Time) (router vswitch.Station, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.list) == 0 {
		return router, false
	}
	router, r.turn = r.list[r.turn%len(r.list)], r.turn+1
	if _, before := r.asked[router.IP]; !before {
		r.asked[router.IP] = now
	}
	return router, true
}

func (r *routers) noteAnswer(from netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, asked := r.asked[from]; asked {
		r.asked[from] = time.Time{}
	}
}

// silent returns a router that has been asked and has never answered, or zero.
func (r *routers) silent(now time.Time) netip.Addr {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, router := range r.list {
		if at := r.asked[router.IP]; !at.IsZero() && now.Sub(at) >= answerTime {
			return router.IP
		}
	}
	return netip.Addr{}
}

// askForReminders asks the guest for one address of each IP version, in turn. Only its answer makes the gateway remind the LAN, so the Output Rule holds.
func (g *gateway) askForReminders() {
	for _, is4 := range []bool{true, false} {
		onLAN := slices.DeleteFunc(slices.Clone(g.addresses), func(a *address) bool { return a.ip.Is4() != is4 || !a.routers.hasLAN() })
		if len(onLAN) > 0 {
			g.reply(g.query(onLAN[g.reminded%len(onLAN)], reminding))
		}
	}
	g.reminded++
}

func (g *gateway) remind(a *address) {
	g.sendToLAN(a, vswitch.Station.Announce)
	router, ok := a.routers.next(time.Now())
	switch {
	case !ok:
	case router.MAC != vswitch.MAC{}:
		g.sendToLAN(a, func(s vswitch.Station) []byte { return s.Ask(router) })
	default:
		g.sendToLAN(a, func(s vswitch.Station) []byte { return s.AskAll(router.IP) })
	}
}
