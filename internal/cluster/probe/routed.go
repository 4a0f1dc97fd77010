// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"slices"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// All machines of the cluster ask a routed guest. Its card has no neighbours that could be asked, so only a third machine can show which of two
// servers is cut off.
func isRouted(v registry.VM) bool {
	_, routed := v.Spec.Route()
	return routed
}

// givenAddresses are known from the VM's record, before the guest has used them.
func (w *watch) givenAddresses() (list []registry.GuestAddress) {
	for card, c := range w.cards {
		for _, ip := range c.Network().Addresses() {
			list = append(list, registry.GuestAddress{Card: card, IP: ip})
		}
	}
	return list
}

// mayHave reports false for an address that a routed card would not let the guest use. No test may go to such an address.
func (w *watch) mayHave(a registry.GuestAddress) bool {
	given := w.cards[a.Card].Network().Addresses()
	return len(given) == 0 || a.VLAN == 0 && slices.Contains(given, a.IP)
}

// askRouted asks for the addresses of a routed card. Other hosts ask for the addresses that answer the primary's host, and need an answer at each.
func (w *watch) askRouted(card int) {
	q := Question{VM: w.vm.Name, Segment: registry.Segment{Card: card}, Card: w.cards[card], Local: w.here.Primary}
	cfg, _ := q.Card.Route()
	onPrimary := w.primary.Find(client.TestAddress, q.Segment)
	for i, ip := range cfg.Addresses {
		byDefault := i == 0 && len(onPrimary.Answering) == 0
		if q.Local || slices.Contains(onPrimary.Answering, ip) || byDefault {
			q.Stations = append(q.Stations, registry.Station{IP: ip})
		}
	}
	if len(q.Stations) == 0 { // the primary's host has reported addresses that the card does not have
		return
	}
	w.ask(client.TestAddress, q, w.guestPause(), onPrimary.Passes())
	if cfg.Private { // it is on no network, and a witness has no way to it
		return
	}
	if w.here.Status != nil {
		uplink := q
		uplink.LAN.Bridge, uplink.Stations = cfg.Device(), []registry.Station{{IP: cfg.Addresses[0]}}
		w.ask(client.TestNeighbour, uplink, askEvery, w.passesElsewhere(client.TestNeighbour, q.Segment))
	}
	if !q.Local {
		return
	}
	if len(w.records.AgentsOf(w.vm)) == 0 { // a provider's network may answer for the address itself
		w.findDuplicates(q)
		w.testBroadcasts(q)
		w.testRouter(q)
	}
	onPrimary = w.own.Find(client.TestAddress, q.Segment)
	q.Stations = slices.DeleteFunc(slices.Clone(q.Stations), func(s registry.Station) bool { return !slices.Contains(onPrimary.Answering, s.IP) })
	if onPrimary.Passes() && slices.ContainsFunc(w.records.Nodes, func(h client.Node) bool { return h.Witness }) {
		w.ask(client.TestWitness, q, w.guestPause(), true)
	}
}

// testBroadcasts finds out whether the other hosts' ARP requests reach the primary. In a cloud's subnet they never do, and
// neither would the announcement of a new primary reach anybody.
func (w *watch) testBroadcasts(q Question) {
	f := registry.Finding{Test: client.TestBroadcasts, Card: q.Segment.Card, Result: client.Pending}
	switch s := w.seriesOf(client.TestBroadcasts, q); {
	case slices.ContainsFunc(w.here.Status.Arrivals, func(a control.Arrival) bool { return a.Asked }):
		f.Result, f.At, f.Steady = client.Passed, w.here.Heard.UTC(), true
	case len(w.others) > 0:
		s.used = w.now
		if s.lasted(f.Result, w.now) >= askSteady {
			f.Result, f.Steady = client.Ignored, true
		}
	}
	w.own.Add(f)
}

// testRouter reports a router that has not answered the primary. It has no finding while all routers do.
func (w *watch) testRouter(q Question) {
	if at := slices.IndexFunc(w.here.Status.Arrivals, func(a control.Arrival) bool { return a.SilentRouter.IsValid() }); at >= 0 {
		router := w.here.Status.Arrivals[at].SilentRouter.WithZone("")
		w.own.Add(registry.Finding{Test: client.TestRouter, Card: q.Segment.Card, Result: client.Failed, Steady: true, Detail: router.String()})
	}
}
