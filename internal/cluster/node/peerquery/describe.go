// SPDX-License-Identifier: Apache-2.0

package peerquery

import (
	"maps"
	"slices"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/registry"
)

// SeatsOf describes the members of etcd.
func SeatsOf(members []etcd.Member) (seats []splitbrain.Seat) {
	for _, m := range members {
		seats = append(seats, splitbrain.Seat{ID: m.ID, Name: m.Name, URL: m.Client, Votes: !m.Learner})
	}
	return seats
}

// VMsOf describes all VMs that some records have had. A claim stays when its VM is deleted.
func VMsOf(s *registry.Snapshot, runs func(vm string) bool) (list []splitbrain.VM) {
	names := slices.Collect(maps.Keys(s.Claims))
	for _, v := range s.VMs {
		names = append(names, v.Name)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		v, _ := s.VM(name)
		list = append(list, splitbrain.VM{Name: name, Owner: s.Claims[name].Owner, Wanted: v.Power && !v.Deleted, Runs: runs(name), Made: v.Made})
	}
	return list
}
