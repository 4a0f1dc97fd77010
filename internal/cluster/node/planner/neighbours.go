// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"slices"

	"tandem/internal/cluster"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// neighbours are the VMs that have copies at one revision of the records, with no more detail than cluster.StatusAtRest needs.
// All requests for that revision share them, so they are never modified.
type neighbours struct {
	revision  int64
	records   *registry.VM // the first in the list, which tells two snapshots with the same revision apart
	desired   []cluster.VM
	instances []cluster.Instance
	groups    map[string][]int // indexes of the members
	booked    map[string]int64 // by host: bytes of memory that the planner counts at most for all copies
}

// neighboursIn returns the neighbours in some records that have a VM.
func (pl *Planner) neighboursIn(s *registry.Snapshot) *neighbours {
	if n := pl.neighbours.Load(); n != nil && n.revision == s.Revision && n.records == &s.VMs[0] {
		return n
	}
	n := &neighbours{revision: s.Revision, records: &s.VMs[0], groups: map[string][]int{}, booked: map[string]int64{}}
	for at := range s.VMs {
		if _, begun := s.States[s.VMs[at].Name]; !begun {
			continue
		}
		want, in := observe.DesiredOf(s.VMs[at]), observe.InstanceOf(s, s.VMs[at])
		if !slices.ContainsFunc(in.Copies(), observe.IsThere) {
			continue
		}
		for _, c := range in.Copies() {
			n.booked[c.Host] += max(in.Size.Memory, want.Size.Memory) + cluster.DefaultPolicy().Overhead
		}
		for _, group := range want.Groups {
			n.groups[group] = append(n.groups[group], len(n.desired))
		}
		n.desired, n.instances = append(n.desired, want), append(n.instances, in)
	}
	pl.neighbours.Store(n)
	return n
}

// add adds the VMs on which the status of v may depend. Those are the members of its groups, or all if a host may be overfull.
func (n *neighbours) add(v registry.VM, d *cluster.Desired, o *cluster.Observed) {
	var relevant []int
	if slices.ContainsFunc(o.Hosts, func(h cluster.Host) bool { return n.booked[h.Name] > h.Memory }) {
		for i := range n.desired {
			relevant = append(relevant, i)
		}
	}
	for _, group := range v.Spec.Groups {
		relevant = append(relevant, n.groups[group]...)
	}
	slices.Sort(relevant)
	for _, i := range slices.Compact(relevant) {
		if n.desired[i].Name != v.Name {
			d.VMs, o.VMs = append(d.VMs, n.desired[i]), append(o.VMs, n.instances[i])
		}
	}
}
