// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// KeepProofs stores what the hosts' findings prove of the VMs that this host answers for.
func (ec *Collector) KeepProofs(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) {
	y := judge.SurveyOf(s, now)
	for _, v := range s.VMs {
		if y.Keeper(v.Name) != ec.records.Self() || !v.Power || observe.InstanceOf(s, v).Primary.State != cluster.Running {
			continue
		}
		if p, changed := y.Remember(v); changed {
			_ = c.SaveProof(ctx, s, v.Name, &p) // the next turn tries again
		}
	}
}

// NoteConditions stores since when the conditions last, and ends mutes. The first host that can do so does it for all.
func (ec *Collector) NoteConditions(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) {
	view := ec.health.View.Load()
	first := slices.IndexFunc(s.Nodes, func(h client.Node) bool {
		_, up := s.Alive[h.Name]
		return up && h.Release >= client.Release07
	})
	if view == nil || view.Revision != s.Revision || first < 0 || s.Nodes[first].Name != ec.records.Self() {
		return
	}
	if next, changed := s.Noted.Follow(view.Conditions, view.VMs, now); changed {
		_ = c.SaveNoted(ctx, s, next) // the next turn tries again
	}
}
