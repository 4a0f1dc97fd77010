// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"math"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

const (
	// maxAsked is how many neighbours are asked once the usual neighbour is silent.
	maxAsked = 4
	// maxOverheard and maxLANs bound what is learned from the frames of others.
	maxOverheard, maxLANs = 8, 1024
	// idleEvery is the pause between questions while nothing depends on them.
	idleEvery = 30 * time.Second
	// broadcastTime is how long a neighbour's broadcast shows that this host hears the LAN.
	broadcastTime = 10 * time.Second
)

// ARP is an ARP packet that has arrived at a port of a bridge.
type ARP struct {
	LAN       LAN
	From      registry.Station
	Device    string // the port
	Uplink    bool   // the port leads to the switch, not to a guest or a container
	Broadcast bool
}

// listener is what this host has overheard on one LAN.
type listener struct {
	steadiness
	stations  []registry.Station // the latest first
	broadcast time.Time          // the latest
}

// Overhear learns neighbours, and notices machines that use a guest's address.
func (p *Prober) Overhear(a ARP, now time.Time) {
	if r := p.addressWatches[lanAddress{a.LAN, a.From.IP}]; r != nil {
		r.overhear(a, now)
	}
	if r := p.addressWatches[lanAddress{LAN{}, a.From.IP}]; r != nil && a.Uplink && a.LAN.VLAN == 0 { // a bridge may be the uplink of a routed card
		r.overhear(a, now)
	}
	thirdParty := a.Uplink && a.From.IP.IsGlobalUnicast() && !p.isOurs(a.From)
	hasRoom := p.lans[a.LAN] != nil || len(p.lans) < maxLANs
	if !thirdParty || !hasRoom {
		return
	}
	l := p.listener(a.LAN)
	others := slices.DeleteFunc(l.stations, func(s registry.Station) bool { return s == a.From })
	l.stations = slices.Insert(others[:min(len(others), maxOverheard-1)], 0, a.From)
	if a.Broadcast {
		l.broadcast = now
	}
}

func (p *Prober) listener(lan LAN) *listener {
	if p.lans[lan] == nil {
		p.lans[lan] = &listener{}
	}
	return p.lans[lan]
}

// isOurs reports whether a station is a server of the cluster or one of its guests. Such a station is no third party.
func (p *Prober) isOurs(station registry.Station) bool {
	if p.records == nil {
		return true
	}
	address := station.IP.String()
	server := func(h client.Node) bool {
		return !h.Witness && (h.Address == address || slices.ContainsFunc(h.Links, func(at netip.AddrPort) bool { return at.Addr() == station.IP }))
	}
	if p.guestsOf != p.records {
		p.guestsOf, p.guests = p.records, nil
		for _, v := range p.records.VMs {
			for _, c := range v.Cards() {
				p.guests = append(p.guests, c.MAC.String())
			}
		}
	}
	return slices.ContainsFunc(p.records.Nodes, server) || slices.Contains(p.guests, station.MAC)
}

// askNeighbours makes the tests of one segment that need a third party. Most are made only while the servers' own tests fail.
func (w *watch) askNeighbours(q Question) {
	frames := w.own.Find(client.TestFrames, q.Segment)
	heard := w.own.Find(client.TestAddress, q.Segment).Passes()
	if q.Local {
		heard = w.passesElsewhere(client.TestAddress, q.Segment)
	}
	framesPass := frames.Passes() || w.here.Status == nil && w.passesElsewhere(client.TestFrames, q.Segment)
	unused := w.own.Find(client.TestAddress, q.Segment).Result == "" && len(w.addresses) > 0
	pause := askEvery
	if framesPass && (heard || unused) {
		pause = idleEvery
	}
	ask := func(test client.Test, contrast bool) {
		q.Stations = w.neighbours(q, w.seriesOf(test, q))
		if len(q.Stations) > 0 {
			w.ask(test, q, pause, contrast)
		}
	}
	answersOthers := w.passesElsewhere(client.TestNeighbour, q.Segment)
	ask(client.TestNeighbour, answersOthers)
	if q.Local && !heard && !unused {
		ask(client.TestGuestMAC, answersOthers || w.own.Find(client.TestNeighbour, q.Segment).Passes())
	}
	broadcasts := w.listener(q.LAN).finding(q.Segment, w.now)
	if framesPass {
		return
	}
	w.own.Add(broadcasts)
	if tests, made := tapTestsOf(w.here, q.Card, q.Segment.VLAN); made {
		q.Size = min(tests.MTU, math.MaxUint16)
		ask(client.TestFullSize, w.passesElsewhere(client.TestFullSize, q.Segment))
	}
}

// neighbours chooses whom to ask. That is the neighbour that has answered last time. If it is silent, those that answer other hosts come first.
func (w *watch) neighbours(q Question, s *series) (list []registry.Station) {
	if s.missed == 0 && len(s.answering) > 0 && !w.isOurs(s.answering[0]) {
		return s.answering[:1]
	}
	consider := func(station registry.Station) {
		if w.isOurs(station) { // a server is overheard before it has joined
			return
		}
		isGuest := slices.ContainsFunc(w.addresses, func(a registry.GuestAddress) bool { return a.IP == station.IP })
		eligible := station.IP.Is4() && !isGuest
		if eligible && len(list) < maxAsked && !slices.Contains(list, station) {
			list = append(list, station)
		}
	}
	for _, e := range w.others {
		consider(e.Find(client.TestFullSize, q.Segment).Station)
		consider(e.Find(client.TestNeighbour, q.Segment).Station)
	}
	consider(w.own.Find(client.TestNeighbour, q.Segment).Station)
	for _, n := range w.proof.Neighbours {
		if n.Segment == q.Segment {
			consider(n.Station)
		}
	}
	for _, station := range w.listener(q.LAN).stations {
		consider(station)
	}
	return list
}

// finding says whether neighbours' broadcasts arrive. All hosts get a broadcast at the same moment, so a pass is soon steady.
func (l *listener) finding(in registry.Segment, now time.Time) registry.Finding {
	f, steady := registry.Finding{Test: client.TestBroadcasts, Card: in.Card, VLAN: in.VLAN, Result: client.Ignored, At: l.broadcast.UTC()}, askSteady
	if now.Sub(l.broadcast) < broadcastTime {
		f.Result, steady = client.Passed, rehearsalSteady
	}
	f.Steady = l.lasted(f.Result, now) >= steady
	return f
}
