// SPDX-License-Identifier: Apache-2.0

package cluster

import "slices"

// Shift moves a VM's primary.
type Shift struct{ VM, From, To string }

// Rebalance spreads the primaries' CPUs over the hosts. It moves a protected VM at most once, only to a host on which Plan would
// leave it, and only if that narrows the difference between two hosts. The shifts are to be made in their order.
func Rebalance(d Desired, o Observed) (shifts []Shift, _ error) {
	p, err := newPlanner(d, o)
	if err != nil {
		return nil, err
	}
	p.account()
	p.rank()
	load := make([]int, len(p.sites))
	var movable []*vm
	for i := range p.vms {
		if v := &p.vms[i]; v.want != nil && v.want.Power && p.heard(v.in.Primary) {
			load[v.primary] += v.size().CPUs
			if v.want.FT && v.want.Move == NoRole && v.in.Count(Protected) > 0 {
				movable = append(movable, v)
			}
		}
	}
	for {
		at, to := p.bestShift(movable, load)
		if to == none {
			return shifts, nil
		}
		v := movable[at]
		if !v.hasBackupOn(to) {
			p.take(newPrimary(v), to)
		}
		for _, g := range v.groups {
			g.primaries.add(to)
		}
		load[v.primary] -= v.size().CPUs
		load[to] += v.size().CPUs
		shifts, movable = append(shifts, Shift{v.want.Name, v.in.Primary.Host, p.sites[to].Name}), slices.Delete(movable, at, at+1)
	}
}

// bestShift returns which VM should move, and its new host or none. Of equal hosts it takes one with a backup, which needs no copying.
func (p *planner) bestShift(vms []*vm, load []int) (at, to int) {
	to, most := none, 0
	for n, v := range vms {
		cpus := v.size().CPUs
		for _, i := range p.order {
			gain := cpus * (load[v.primary] - load[i] - cpus) // the sum of the loads' squares falls by twice this
			isCheaper := gain == most && to != none && v.hasBackupOn(i) && !vms[at].hasBackupOn(to)
			if (gain > most || isCheaper) && p.takesPrimary(v, i) {
				at, to, most = n, i, gain
			}
		}
	}
	return at, to
}

// takesPrimary reports whether a VM's primary can move to a host, and causes no further move there.
func (p *planner) takesPrimary(v *vm, i int) bool {
	switch a := newPrimary(v); {
	case v.meets(i, false):
		return false
	case v.hasBackupOn(i):
		return p.sites[i].barred == fits && p.mustLeave(v, i) == 0
	default:
		return p.check(a, i) == fits && !p.crowds(a, i)
	}
}

// newPrimary asks for a host for the copy that will replace a VM's primary. Shifts take turns, so it needs no slot for its clone.
func newPrimary(v *vm) *ask {
	return &ask{v: v, size: v.size(), version: v.in.Version, beside: v.primary, from: none, only: none, stay: v.hostsWithout(v.primary)}
}
