// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

const (
	// duplicateTime is how long a machine counts as using a guest's address after it was last heard. Clients take about as long to forget it.
	duplicateTime = 40 * time.Second
	// maxClaimants bounds the machines that are remembered for one address.
	maxClaimants = 4
)

type lanAddress struct {
	LAN
	ip netip.Addr
}

// addressWatch records who else uses one address, for as long as a guest on this host answers at it. So an address that moves between
// machines, as with keepalived, is no conflict.
type addressWatch struct {
	cards     []nic.Card // of the guest
	claimants []claimant
	used      time.Time
}

// claimant is another machine that has spoken for the address.
type claimant struct {
	registry.Station
	first, last time.Time
	questions   int // how often the decoys were asked for since the machine was first heard
}

func (r *addressWatch) overhear(a ARP, now time.Time) {
	for _, c := range r.cards {
		if cfg, routed := c.Route(); routed && cfg.Device() == a.Device {
			return
		}
		if cfg, _ := c.Tap(); cfg.Name == a.Device || c.MAC.String() == a.From.MAC {
			return
		}
	}
	if at := slices.IndexFunc(r.claimants, func(c claimant) bool { return c.Station == a.From }); at >= 0 {
		r.claimants[at].last = now
	} else if len(r.claimants) < maxClaimants {
		r.claimants = append(r.claimants, claimant{Station: a.From, first: now, last: now})
	}
}

// decoysOf returns two addresses close to a guest's, which are ordinary hosts in any subnet of at least eight addresses.
// A router with local proxy ARP answers for those too, and passes the clients' packets on to the guest.
func decoysOf(ip netip.Addr) (list []netip.Addr) {
	b := ip.As4()
	own := b[3] & 7
	for _, low := range []byte{1, 6, 3} {
		b[3] = b[3]&^7 | low
		if low != own && len(list) < 2 {
			list = append(list, netip.AddrFrom4(b))
		}
	}
	return list
}

// watchAddress begins or continues to listen for the machines that speak for an address.
func (w *watch) watchAddress(lan LAN, ip netip.Addr) *addressWatch {
	r := cmp.Or(w.addressWatches[lanAddress{lan, ip}], &addressWatch{})
	w.addressWatches[lanAddress{lan, ip}], r.used = r, w.now
	r.claimants = slices.DeleteFunc(r.claimants, func(c claimant) bool { return w.now.Sub(c.last) >= duplicateTime })
	return r
}

// isProxy reports whether a claimant also answers for both decoys.
func (w *watch) isProxy(lan LAN, c claimant) bool {
	for _, decoy := range decoysOf(c.IP) {
		if !slices.ContainsFunc(w.watchAddress(lan, decoy).claimants, func(other claimant) bool { return other.MAC == c.MAC }) {
			return false
		}
	}
	return true
}

// findDuplicates asks everybody in a segment for the guest's addresses. The answers arrive through Overhear.
func (w *watch) findDuplicates(q Question) {
	guest, pause := w.own.Find(client.TestAddress, q.Segment), idleEvery
	f := registry.Finding{Test: client.TestUnique, Card: q.Segment.Card, VLAN: q.Segment.VLAN, Result: client.Pending}
	var suspects []*claimant
	q.Stations = nil
	for _, ip := range guest.Answering {
		if !ip.Is4() || w.serviceAddress.IsValid() && ip != w.serviceAddress {
			continue
		}
		r := w.watchAddress(q.LAN, ip)
		r.cards = w.cards
		q.Stations = append(q.Stations, registry.Station{IP: ip})
		if len(r.claimants) > 0 {
			for _, decoy := range decoysOf(ip) {
				w.watchAddress(q.LAN, decoy)
				q.Stations = append(q.Stations, registry.Station{IP: decoy})
			}
		}
		for at, c := range r.claimants {
			if !w.isProxy(q.LAN, c) {
				suspects, pause = append(suspects, &r.claimants[at]), askEvery
			}
		}
	}
	if len(q.Stations) == 0 {
		return
	}

	due := len(w.due)
	s := w.repeat(client.TestUnique, q, pause, 0)
	var found []netip.Addr
	for _, c := range suspects {
		c.questions += len(w.due) - due
		guestStillAnswers := guest.At.Sub(c.first) > AskTime // the guest has not just given the address up
		if c.questions > 1 && guestStillAnswers && !slices.Contains(found, c.IP) {
			found = append(found, c.IP)
			f.Result, f.Steady, f.Station = client.Failed, true, c.Station
			w.own.Add(f)
		}
	}
	if len(suspects) == 0 && s.confirmed > 0 {
		f.Result, f.At = client.Passed, s.asked.UTC()
	}
	if len(found) == 0 {
		w.own.Add(f)
	}
}
