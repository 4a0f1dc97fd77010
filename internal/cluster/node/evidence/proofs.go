// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// KeepProofs stores what the hosts' findings prove of the VMs that this host answers for.
func (ec *Collector) KeepProofs(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) {
	y := judge.SurveyOf(s, now)
	for _, v := range s.VMs {
		if y.ProofHost(v.Name) != ec.records.Self() || !v.Power || observe.InstanceOf(s, v).Primary.State != cluster.Running {
			continue
		}
		if p, changed := y.Remember(v); changed {
			_ = c.SaveProof(ctx, s, v.Name, &p) // the next turn tries again
		}
	}
}

// NoteConditions stores since when the conditions last, and ends mutes. The first host that can do so does it for all.
// downSince says when the outages of VMs have begun, which is earlier than their conditions.
func (ec *Collector) NoteConditions(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time, downSince map[string]time.Time) error {
	view := ec.health.View.Load()
	first := slices.IndexFunc(s.Nodes, func(h client.Node) bool {
		_, up := s.Alive[h.Name]
		return up && h.Release >= client.Release07
	})
	if view == nil || view.Revision != s.Revision || first < 0 || s.Nodes[first].Name != ec.records.Self() {
		return nil
	}
	next, changed := s.Noted.Follow(view.Conditions, view.VMs, now)
	for _, c := range view.All() {
		if began, down := downSince[c.VM]; down && availability.IsCause(c.Kind) && !condition.IsTransient(c) && began.Before(next.Since[c.ID]) {
			next.Since[c.ID], changed = began, true
		}
	}
	if changed {
		return c.SaveNoted(ctx, s, next)
	}
	return nil
}
