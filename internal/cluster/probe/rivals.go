// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"cmp"
	"net/netip"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/site"
)

// rivalTime is how long a machine counts as using a guest's address after it was last heard. Clients take about as long to forget it.
const rivalTime = 40 * time.Second

type lanAddress struct {
	LAN
	ip netip.Addr
}

// rivalry watches one address for as long as a guest on this host answers at it. So an address that moves between
// machines, as with keepalived, is no conflict.
type rivalry struct {
	cards       []site.Card // of the guest
	rival       registry.Station
	first, last time.Time // when the rival was heard
	used        time.Time
}

func (r *rivalry) overhear(a ARP, now time.Time) {
	for _, c := range r.cards {
		if cfg, _ := c.Tap(); cfg.Name == a.Device || c.MAC.String() == a.From.MAC {
			return
		}
	}
	if now.Sub(r.last) >= rivalTime {
		r.first = now
	}
	r.rival, r.last = a.From, now
}

// findRivals asks everybody in a segment for the guest's addresses. The answers arrive through Overhear.
func (w *watch) findRivals(q Question) {
	guest, pause := w.own.Find(client.TestAddress, q.Segment), idleEvery
	f := registry.Finding{Test: client.TestUnique, Card: q.Segment.Card, VLAN: q.Segment.VLAN, Result: client.Pending}
	q.Stations = nil
	for _, ip := range guest.Answering {
		if !ip.Is4() {
			continue
		}
		r := cmp.Or(w.rivals[lanAddress{q.LAN, ip}], &rivalry{})
		w.rivals[lanAddress{q.LAN, ip}], r.cards, r.used = r, w.cards, w.now
		q.Stations = append(q.Stations, registry.Station{IP: ip})
		if w.now.Sub(r.last) >= rivalTime {
			continue
		}
		if pause = askEvery; guest.At.Sub(r.first) > AskTime { // the guest has not just given the address up
			f.Result, f.Steady, f.Station = client.Failed, true, r.rival
		}
	}
	if len(q.Stations) == 0 {
		return
	}
	if s := w.repeat(client.TestUnique, q, pause, 0); pause == idleEvery && s.confirmed > 0 {
		f.Result, f.At = client.Passed, s.asked.UTC()
	}
	w.own.Add(f)
}
