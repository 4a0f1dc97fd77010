// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// replicaState is what the controller of the replicas remembers.
type replicaState struct {
	known   atomic.Bool           // the replicas have been polled at least once
	planErr atomic.Pointer[error] // of the last plan

	polled, planned time.Time
	changedAt       time.Time // when something last changed
	planDue         bool      // a plan is due, and could not be made
}

func (r *replicaState) failure() error { return *cmp.Or(r.planErr.Load(), new(error)) }

// activeTime is how long after a change the replicas and their disks are polled in every pass, because more changes tend to
// follow.
const activeTime = 3 * time.Second

// keepReplicas polls this host's replicas and their disks, and then starts, moves and ends replicas. These steps are one
// controller because their order matters: the records that a plan uses must be read after the poll.
func (cs *controllers) keepReplicas(ctx context.Context) error {
	r, now := &cs.replicas, time.Now()
	newPeriod := func(period time.Duration, since time.Time) bool {
		return !now.Truncate(period).Equal(since.Truncate(period))
	}
	changed := cs.local.Kicked() || cs.health.Pressing(now)
	active := changed || now.Sub(r.changedAt) < activeTime || cs.table.Restless()
	if !active && !newPeriod(time.Second, r.polled) {
		return nil
	}
	changed, r.polled = cs.table.Poll() || changed, now
	r.known.Store(true)
	cs.polled.Raise()

	r.planDue = r.planDue || changed || newPeriod(local.LoadEvery, r.planned)
	c := cs.member.Client()
	if c == nil || !r.planDue && !active {
		return nil
	}
	changed = cs.storage.ScanStorage(now) || changed
	if changed {
		r.changedAt, r.planDue = now, true
	}
	cs.executor.FinishDiskMoves(ctx)
	if announced, err := cs.announcer.State(c); !r.planDue || !announced || err != nil {
		return nil
	}
	s, err := c.Current(ctx)
	if err != nil {
		return err
	}
	r.planned, r.planDue = now, false
	s = s.Clone()
	cs.reportReplicas(ctx, c, s, now)
	if cs.reported.Swap(c) != c || changed {
		cs.acted.Raise()
	}
	r.planErr.Store(new(cs.act(ctx, c, s, now)))
	cs.table.SaveEvents(ctx, c)
	return r.failure()
}

func (cs *controllers) reportReplicas(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) {
	cs.executor.CollectResults(ctx, c)
	cs.executor.ClearDeadMark(ctx, c, s)
	cs.storage.ReportStorage(ctx, c, s)
	cs.storage.CheckForks(ctx, c, s)
	cs.executor.ReportCopies(ctx, c, s)
	cs.executor.UpdateStates(ctx, c, s)
	cs.evidence.KeepProofs(ctx, c, s, now)
	cs.planner.NoteHosts(s, now)
}

func (cs *controllers) act(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) error {
	d, o, err := cs.planner.PlanWithout(s, now, cs.executor.Doing, func(v *registry.VM) bool { return observe.IsDormant(s, v) })
	if err != nil {
		return err
	}
	cs.table.Exclusively(func() {
		for _, a := range d.Actions {
			boots := a.Kind == cluster.StartPrimary || a.Kind == cluster.ColdRestart
			if a.By != cs.records.Self() || boots && (!cs.forks.MayStart(a.VM) || cs.succession.Delays(ctx, s, a.VM)) {
				continue
			}
			if !cs.cache.WaitsForBootFiles(ctx, s, a) {
				cs.executor.Execute(ctx, c, s, a)
			}
		}
		cs.executor.FollowOrders(ctx, c, s)
		cs.storage.PruneDisks(ctx, c, s)
	})
	cs.planner.EndMoves(ctx, c, s, d, o)
	return nil
}
