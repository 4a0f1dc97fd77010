// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/observe"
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
