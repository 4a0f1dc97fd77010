// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"math/rand/v2"
	"slices"
)

// happenings are what each scenario of All goes through while its faults last.
var happenings = [][][]Action{
	{{{Kind: Move}}},
	{{{Kind: Failover}}, {{Kind: Return}}},
	{{{Kind: Stop}, {Kind: Start}}},
	{{{Kind: Reboot}}},
	{{{RestartDaemon, "a"}, {RestartDaemon, "b"}}},
	{{{Kind: PowerCut}}},
	{{{Kind: PowerOff}}, {{Kind: Start}}},
}

// All returns scenarios for every site with no fault, each fault and each pair of faults, present from the start or
// arising later, and the number of these combinations. Combinations that give the same LANs share a scenario, and those that
// cost etcd its quorum are left out, because nothing is decided then. Sites with proxy ARP or EVPN get at most one fault of a port.
func All() (list []Scenario, combinations int) {
	seen, sets := map[[2]lan]bool{}, faultSets()
	for _, site := range sites() {
		for _, set := range sets {
			if (site.ProxyARP || site.EVPN) && countPortFaults(set) > 1 {
				continue
			}
			lans := [2]lan{lanOf(site, set[0]), lanOf(site, slices.Concat(set[0], set[1]))}
			if !lans[1].hasQuorum() {
				continue
			}
			combinations++
			if !seen[lans] {
				seen[lans] = true
				list = append(list, scenarioOf(site, set[0], set[1], uint64(len(list))))
			}
		}
	}
	return list, combinations
}

func countPortFaults(set [2][]Action) (n int) {
	for _, faults := range set {
		for _, f := range faults {
			if f.Machine != "" {
				n++
			}
		}
	}
	return n
}

// scenarioOf puts the happenings in a random order. Half of the time, the first one comes before the later faults are noticed.
// Half of the time, the operator has muted what the early faults have caused.
func scenarioOf(site Site, early, late []Action, seed uint64) Scenario {
	random := rand.New(rand.NewPCG(seed, 0))
	var steps [][]Action
	for _, at := range random.Perm(len(happenings)) {
		steps = append(steps, happenings[at]...)
	}
	if len(late) > 0 && random.IntN(2) == 0 {
		steps = slices.Insert(steps, 0, nil)
	}
	steps[0] = slices.Concat(late, steps[0])
	if len(early) > 0 && random.IntN(2) == 0 {
		steps[0] = slices.Insert(steps[0], 0, Action{Kind: Mute})
	}
	return Scenario{site, slices.Concat([][]Action{append(slices.Clone(early), Action{Kind: Start})}, steps, [][]Action{{{Kind: Repair}}})}
}

func sites() (list []Site) {
	for bits := range 1 << len(new(Site).options()) {
		for _, tag := range taggings {
			for _, place := range places {
				s := Site{Setup: usual, Witness: place, Tag: tag}
				for i, o := range s.options() {
					*o.set = bits>>i&1 != 0
				}
				testedElsewhere := s.Automatic || s.Fast
				contradictory := s.Told && s.Port || s.ProxyARP && (s.EVPN || s.Deaf)
				if !testedElsewhere && !contradictory {
					list = append(list, s)
				}
			}
		}
	}
	return list
}

// faultSets lists the faults from the start and the later ones, for up to two faults.
func faultSets() [][2][]Action {
	var faults []Action
	for _, kind := range portFaults {
		for _, m := range names {
			faults = append(faults, Action{kind, m})
		}
	}
	for _, kind := range guestFaults {
		faults = append(faults, Action{Kind: kind})
	}
	sets := [][2][]Action{{}}
	for _, f := range faults {
		sets = append(sets, [2][]Action{{f}, nil}, [2][]Action{nil, {f}})
	}
	for i, f := range faults {
		for _, g := range faults[:i] {
			sets = append(sets, [2][]Action{{f, g}, nil}, [2][]Action{{f}, {g}}, [2][]Action{{g}, {f}}, [2][]Action{nil, {f, g}})
		}
	}
	return sets
}
