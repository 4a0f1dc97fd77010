// SPDX-License-Identifier: Apache-2.0

package cluster

import "slices"

// Placed is a running VM, as Rebalance sees it.
type Placed struct {
	VM      string
	CPUs    int
	Primary string   // its host
	Targets []string // the hosts that it may move to, the cheapest first
}

// Shift moves a VM's primary.
type Shift struct {
	VM   string `json:"vm"`
	From string `json:"from"`
	To   string `json:"to"`
}

// Rebalance spreads the primaries' CPUs over the hosts. It moves a VM at most once, and only if that narrows the
// difference between two hosts.
func Rebalance(vms []Placed) (shifts []Shift) {
	load := map[string]int{}
	for _, v := range vms {
		load[v.Primary] += v.CPUs
	}
	vms = slices.Clone(vms)
	for {
		var best Shift
		at, most := 0, 0
		for i, v := range vms {
			for _, to := range v.Targets {
				if gain := v.CPUs * (load[v.Primary] - load[to] - v.CPUs); gain > most { // the sum of the loads' squares falls by twice this
					best, at, most = Shift{v.VM, v.Primary, to}, i, gain
				}
			}
		}
		if most == 0 {
			return shifts
		}
		load[best.From] -= vms[at].CPUs
		load[best.To] += vms[at].CPUs
		shifts, vms = append(shifts, best), slices.Delete(vms, at, at+1)
	}
}
