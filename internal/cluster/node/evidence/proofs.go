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

// KeepProofs updates the proofs of the running VMs for which this host is the judge's ProofHost.
func (ec *Collector) KeepProofs(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) {
	survey := judge.SurveyOf(s, now)
	for _, v := range s.VMs {
		if survey.ProofHost(v.Name) != ec.records.Self() || !v.Power || observe.InstanceOf(s, v).Primary.State != cluster.Running {
			continue
		}
		if p, changed := survey.Remember(v); changed {
			_ = c.SaveSide(ctx, s, v, &p) // the next turn tries again
		}
	}
}

// NoteConditions stores since when the conditions last and which warnings are held, and ends mutes. Only the first host that is up does this.
// downSince says when the outages of VMs have begun, which is earlier than their conditions.
func (ec *Collector) NoteConditions(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time, downSince map[string]time.Time) error {
	view := ec.health.View.Load()
	first := slices.IndexFunc(s.Nodes, func(h client.Node) bool {
		_, up := s.Alive[h.Name]
		return up
	})
	responsible := first >= 0 && s.Nodes[first].Name == ec.records.Self()
	if !responsible || view == nil || view.Revision != s.Revision {
		return nil
	}
	next, changed := s.Noted.Follow(view.Conditions, registry.Texts(view.VMs), now)
	next, holdsOthers := next.Holding(view.Held())
	for _, c := range view.All() {
		causesOutage := availability.IsCause(c.Kind) && !condition.IsTransient(c)
		if began, down := downSince[c.VM]; down && causesOutage && began.Before(next.Since[c.ID]) {
			next.Since[c.ID], changed = began, true
		}
	}
	if changed || holdsOthers {
		return c.SaveNoted(ctx, s, next)
	}
	return nil
}
