// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"maps"
	"slices"
	"time"

	"tandem/client"
)

// Fresh is a host's Alive record with its newest times and counters. It travels between the daemons, so that etcd is
// written only when something else changes.
type Fresh struct {
	Revision int64 `json:"revision"` // of the stored record that it stands for
	Serial   int64 `json:"serial"`   // distinguishes it from the host's earlier reports
	Alive    Alive `json:"alive"`
}

// Timeless returns the record without the times and counters that keep changing while all is well.
func (a Alive) Timeless() Alive {
	a.Archived = maps.Clone(a.Archived)
	for vm, r := range a.Archived {
		r.Last, r.Copied, r.Traffic = min(r.Last, 1), 0, client.ArchiveTraffic{}
		r.Saved, r.Proven = time.Time{}, time.Time{}
		a.Archived[vm] = r
	}
	if a.Packets = timelessPackets(a.Packets); a.Health == nil {
		return a
	}
	a.Health = new(*a.Health)
	a.Health.Checked, a.Health.Evidence = time.Time{}, maps.Clone(a.Health.Evidence)
	for vm, e := range a.Health.Evidence {
		e.Findings, e.More = timeless(e.Findings), timeless(e.More)
		a.Health.Evidence[vm] = e
	}
	return a
}

func timeless(list []Finding) []Finding {
	list = slices.Clone(list)
	for i := range list {
		list[i].At, list[i].Took = time.Time{}, 0
	}
	return list
}
