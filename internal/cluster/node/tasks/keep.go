// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

const (
	// awayTime is how long a task waits for its daemon to return. After that it is undone, unless it has committed, because its VM
	// has changed too much.
	awayTime = 10 * time.Minute
	// MaxRestarts keeps a phase that crashes its daemon from doing so for ever. It holds for the tasks that can expire.
	MaxRestarts = 5
)

// Keep resumes the tasks that this host is responsible for, and interrupts the running tasks that were cancelled.
func (rn *Runner) Keep(ctx context.Context, s *registry.Snapshot, now time.Time) {
	rn.swept.Do(func() { rn.local.Go(func() { rn.sweepDirs(ctx) }) })
	for _, t := range s.Tasks {
		_, known := rn.kinds[t.Kind]
		if r, runs := rn.runs.Load(t.ID); runs {
			r.(*Run).interrupt(cmp.Or(cancellation(t), deletion(s, t), Abandonment(s, t)))
		} else if next, ours := rn.takeUp(s, t, now); ours && known {
			r := &Run{ID: t.ID, runner: rn, task: next, work: rn.kinds[t.Kind].New()}
			rn.runs.Store(t.ID, r)
			rn.local.Go(func() { r.resume(ctx) })
		}
	}
}

func deletion(s *registry.Snapshot, t registry.Task) error {
	if v, _ := s.VM(t.VM); !t.Made.IsZero() && (v.Deleted || !v.Made.Equal(t.Made)) {
		return Cancelled(t.VM + " was deleted meanwhile")
	}
	return nil
}

// Abandonment returns why a part of another task is no longer wanted, or nil.
func Abandonment(s *registry.Snapshot, t registry.Task) error {
	if parent, _ := s.Task(t.Parent); t.Parent != "" && !t.Committed && parent.State != client.TaskRunning {
		return Cancelled("the task " + t.Parent + ", of which it is a part, was given up")
	}
	return nil
}

// takeUp decides whether this host resumes a task that it is not running, and returns the record with which the task continues.
func (rn *Runner) takeUp(s *registry.Snapshot, t registry.Task, now time.Time) (_ registry.Task, ours bool) {
	self, portable := rn.records.Self(), rn.kinds[t.Kind].Portable
	h, member := s.Node(t.Host)
	late, why := now.Sub(t.Updated) > awayTime, cmp.Or(cancellation(t), deletion(s, t), Abandonment(s, t))
	parent, _ := s.Task(t.Parent)
	t.Committed = t.Committed || parent.Committed // the other parts go on, so this one must too
	gone := !member || h.Dead != ""
	canExpire := !t.Committed && (!portable || rn.kinds[t.Kind].Expires)
	_, waits := s.FindTask(func(part registry.Task) bool { return part.Parent == t.ID }) // its parts count their own restarts
	expired := canExpire && (late || t.Restarts >= MaxRestarts && !waits)
	mayBeAccepting := t.Step == "" && h.Witness // A witness has no heartbeat, so it looks down while it accepts a request.
	switch {
	case t.Generation != s.Identity.Generation: // The task may have ended long ago, so even undoing it could destroy data.
		t.Error = "the cluster's records were rolled back, so the task was dropped: check the VM, and ask again"
		finish(&t, client.TaskFailed)
		return t, true
	case t.Host == self && expired:
		why = cmp.Or(why, fmt.Errorf("the daemon on %s was stopped for too long, or too often: try again", self))
	case t.Host == self:
	case !s.IsAlive(self), s.IsAlive(t.Host):
		return t, false
	case portable && !expired && !mayBeAccepting:
		t.Need = registry.Need{}
	case gone, portable && expired, late && !t.Committed, why != nil && !h.Witness:
		why, t.Need = cmp.Or(why, fmt.Errorf("%s was lost before it had finished the task: try again", t.Host)), registry.Need{}
	default:
		return t, false
	}
	if why != nil {
		giveUp(&t, why)
	}
	t.Host, t.Updated, t.Restarts = self, now.UTC(), t.Restarts+1
	return t, true
}

// resume runs a task from its record, unless that has changed since Keep saw it.
func (r *Run) resume(ctx context.Context) {
	if err := json.Unmarshal(r.Task().Work, r.work); err != nil {
		r.change(func(t *registry.Task) {
			t.Error = "its record is damaged: " + err.Error()
			finish(t, client.TaskFailed)
		})
	}
	if c, err := r.runner.records.Connected(); err != nil || c.SaveTask(ctx, r.Task()) != nil {
		r.runner.runs.Delete(r.ID)
		return
	}
	if r.Task().Began.Before(r.runner.started) {
		r.resumed = time.Now()
	}
	r.run(ctx)
}
