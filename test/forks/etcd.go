// SPDX-License-Identifier: Apache-2.0

package forks

import (
	"cmp"
	"slices"

	"tandem/internal/cluster/fork/splitbrain"
)

// This file models etcd: members that list each other and have a majority share the newest of their logs.

func (m *machine) runsMember() bool {
	return m.on && m.member != 0 && (m.name == "w" || m.daemon != nil && !m.daemon.since.IsZero())
}

func (m *machine) lists(o *machine) bool {
	return slices.ContainsFunc(m.log.seats, func(s splitbrain.Seat) bool { return s.ID == o.member })
}

// quorum returns the members with which a member can commit, or nil.
func (w *world) quorum(m *machine) (group []*machine) {
	for _, o := range w.machines {
		if m.runsMember() && o.runsMember() && reaches(m, o) && m.lists(o) && o.lists(m) {
			group = append(group, o)
		}
	}
	if len(group) <= len(m.log.seats)/2 {
		return nil
	}
	return group
}

// isConnected reports whether a daemon uses its cluster's records.
func (w *world) isConnected(m *machine) bool {
	return w.quorum(m) != nil && (m.name == "w" || m.daemon.phase == ready)
}

// commit changes the records, if a member has a quorum. A nil change only replicates them.
func (w *world) commit(m *machine, change func(*records)) bool {
	group := w.quorum(m)
	if group == nil {
		return false
	}
	r := slices.MaxFunc(group, func(a, b *machine) int { return cmp.Compare(a.log.revision, b.log.revision) }).log
	if change != nil {
		r.revision++
		change(&r)
	}
	for _, o := range group {
		o.log = r
	}
	return true
}

// stepEtcd replicates the logs, and admits the witness wherever it has been left out.
func (w *world) stepEtcd() {
	for _, m := range w.machines {
		if w.commit(m, nil) && m.name == "w" {
			m.history, m.seats = m.log.history, m.log.seats
		}
		if slices.ContainsFunc(w.quorum(m), func(o *machine) bool { return o.name != "w" && !o.promise && w.isConnected(o) && !w.isForking() }) {
			m.promise = false // it is back
		}
	}
	if witness := w.machines[len(w.machines)-1]; witness.name == "w" && w.rand.IntN(20) == 0 {
		for _, m := range w.servers() {
			if reaches(m, witness) && m.daemon != nil && w.isConnected(m) && !m.lists(witness) && m.history.Compare(witness.history) >= 0 {
				w.admit(m, witness)
			}
		}
	}
}

// admit replaces a machine's member with a new one, through a server that has a quorum.
func (w *world) admit(by, m *machine) {
	w.note("%s gets a new member from %s", m.name, by.name)
	m.member = w.next()
	w.commit(by, func(r *records) {
		r.seats = append(slices.DeleteFunc(slices.Clone(r.seats), func(s splitbrain.Seat) bool { return s.Name == m.name }), splitbrain.Seat{ID: m.member, Name: m.name, Votes: true})
	})
	m.log, m.seats, m.promise = by.log, by.log.seats, false
}
