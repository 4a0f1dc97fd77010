// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"tandem/internal/cluster/datapath"
	"tandem/internal/host/control"
	"tandem/internal/host/nic"
	"tandem/test/machines"
)

// DataPath implements machines.Router.
func (s *simulation) DataPath(m *machines.Machine, _ netip.Addr) datapath.State {
	return datapath.State{Uplink: "eth0", OnLink: true, Primary: indexOf(m) == s.primary}
}

// carriesProbe reports whether a question that would reach a bridged guest also reaches a routed one. From another
// machine it is full-sized, and another machine with the same address takes it.
func (s *simulation) carriesProbe(from int) bool {
	if !s.site.isRouted() || from == s.primary {
		return true
	}
	return !s.lan.ports[from].large && !s.lan.ports[s.primary].large && !s.lan.duplicated
}

// noteArrival has the client's packets reach the primary. The client sends none while the guest does not answer its ARP requests.
func (s *simulation) noteArrival() {
	if s.guestIsOnline() && s.guest.ip == usualAddress && s.lan.ports[s.primary].passesGuest() {
		s.arrived[s.live] = time.Now()
	}
}

func (s *simulation) arrivals(r *machines.Replica) []control.Arrival {
	if !r.Primary {
		return nil
	}
	a := control.Arrival{Address: usualAddress}
	if at, has := s.arrived[r]; has {
		a.Direct, a.Asked = new(time.Since(at).Seconds()), !s.lan.evpn
	}
	if s.has(DeafRouter, "") {
		a.SilentRouter = theRouter
	}
	if at, has := s.confirmed[r]; has {
		a.Confirmed = map[netip.Addr]float64{netip.MustParseAddr(s.Machines[2].Address): time.Since(at).Seconds()}
	}
	return []control.Arrival{a}
}

// WithRoutedCard returns a scenario with a routed card. An even seed gives one of Random, and an odd one has up to two faults of the LAN.
func WithRoutedCard(seed uint64) Scenario {
	if seed%2 == 0 {
		sc := Random(seed)
		sc.Card = nic.KindRouted
		return sc
	}
	random, sets := rand.New(rand.NewPCG(seed, 3)), faultSets()
	for {
		maybe := func() bool { return random.IntN(2) == 0 }
		site := Site{Setup: usual, Witness: places[random.IntN(2)], Tag: Untagged, TwoNetworks: maybe(), Jumbo: maybe(), Firewall: maybe(), Told: maybe()}
		site.Card = nic.KindRouted
		site.Port = !site.Told && maybe()
		if set := sets[random.IntN(len(sets))]; lanOf(site, slices.Concat(set[0], set[1])).hasQuorum() {
			return scenarioOf(site, set[0], set[1], seed)
		}
	}
}
