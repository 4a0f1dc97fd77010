// SPDX-License-Identifier: Apache-2.0

package member

import (
	"path/filepath"
	"slices"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/observe"
)

// # Why can machines that were declared dead still form a quorum?
//
// Two of three voters that return together cannot tell whether the third is off or was told to continue alone. Always
// waiting for the third would end the automatic start after a power cut. So a server waits for an operator only if it
// has seen the other server depend on its vote.

// loadDependents reads the cluster.Dependents that an earlier daemon has stored.
func loadDependents(state string) (d cluster.Dependents) {
	_ = local.LoadJSON(filepath.Join(state, local.DependentsFile), &d.Hosts) // the file is replaced atomically, so it is never half written
	return d
}

// noteDependents updates and stores the voters that depend on this host's vote. It returns those of them that are silent, because
// they may have continued alone.
func (mb *Member) noteDependents(d *cluster.Dependents, list []etcd.Member, heard map[uint64]bool) (silent []string) {
	set := mb.records.Settings()
	if set == nil { // this host is only joining
		return nil
	}
	var members []cluster.Member
	for _, m := range list {
		members = append(members, cluster.Member{Name: m.Name, Votes: !m.Learner, Answers: heard[m.ID]})
	}
	if d.Note(set.Name, members, observe.Ticks(time.Now())) {
		if err := local.SaveJSON(filepath.Join(mb.local.State, local.DependentsFile), d.Hosts); err != nil {
			mb.local.Log.Warn("could not save which hosts depend on this host's vote", "err", err)
		}
	}
	return slices.DeleteFunc(slices.Clone(d.Hosts), func(host string) bool {
		return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Name == host && m.Answers })
	})
}
