// SPDX-License-Identifier: Apache-2.0

package status

import (
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// dormantPerPass is how many dormant VMs Publish describes again although their records are the same.
const dormantPerPass = 32

// dormantVMs saves a daemon the work of describing all VMs that are off, again and again. While only the records of other VMs change,
// their status depends on little but the clock, as when a mute expires. So they take turns. Requests always get a new description.
type dormantVMs struct {
	seen *registry.Snapshot // the records of the last pass
	next int                // the index of the VM whose turn comes first
}

// keep returns the descriptions in the last view that this pass takes over, by name.
func (d *dormantVMs) keep(s *registry.Snapshot, last *judge.View) map[string]*registry.VMInfo {
	seen := d.seen
	if d.seen = s; last == nil || seen == nil || last.Revision != seen.Revision {
		return nil
	}
	changed, only := etcd.ChangedVMs(seen, s)
	if !only {
		return nil
	}
	kept, first, turns := make(map[string]*registry.VMInfo, len(last.VMs)), d.next, dormantPerPass
	for i := range last.VMs {
		at := (first + i) % len(last.VMs)
		switch v := &last.VMs[at].VM; {
		case changed[v.Name] || !observe.IsDormant(s, v):
		case s.Claims[v.Name].Reserved: // what a tie-breaker proves depends on the other VMs
		case turns > 0:
			turns, d.next = turns-1, at+1
		default:
			kept[v.Name] = &last.VMs[at]
		}
	}
	return kept
}
