// SPDX-License-Identifier: Apache-2.0

package status

import (
	"tandem/client"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// dormantPerPass is how many dormant VMs Publish describes again while the records stay the same.
const dormantPerPass = 32

// dormantVMs saves an idle daemon the work of describing all VMs that are off, again and again. While no record changes, their
// status depends on little but the clock, as when a mute expires. So they take turns. Requests always get a new description.
type dormantVMs struct {
	next int // the index of the VM whose turn comes first
}

// keep returns the descriptions in the last view that this pass takes over, by name.
func (d *dormantVMs) keep(s *registry.Snapshot, last *judge.View) map[string]*client.VMInfo {
	if last == nil || last.Revision != s.Revision || len(last.VMs) != len(s.VMs) {
		return nil
	}
	kept, first, turns := map[string]*client.VMInfo{}, d.next, dormantPerPass
	for i := range s.VMs {
		at := (first + i) % len(s.VMs)
		switch v := &s.VMs[at]; {
		case last.VMs[at].Name != v.Name || !observe.IsDormant(s, v):
		case turns > 0:
			turns, d.next = turns-1, at+1
		default:
			kept[v.Name] = &last.VMs[at]
		}
	}
	return kept
}
