// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"errors"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// verifying is the work of the task that follows a verification.
type verifying struct {
	verifier *Verifier

	VM     string            `json:"vm"`
	Before *client.VerifyRun `json:"before,omitempty"` // the newest run when the task began
	Run    *client.VerifyRun `json:"run,omitempty"`    // the task's own run, once the records show it
	Ended  bool              `json:"ended,omitempty"`  // the primary is not doing that run any more

	Rate     uint64 `json:"rate,omitempty"`      // if set, the task goes on with what no primary verifies
	IdleOnly bool   `json:"idle_only,omitempty"` // no primary has a run
}

func (vf *Verifier) begin(ctx context.Context, v registry.VM, w *verifying, overwrites bool, order func(context.Context) error) error {
	w.verifier, w.VM = vf, v.Name
	q := tasks.Request{Kind: client.TaskDiskVerify, VM: v.Name, Made: v.Made, Text: "verify the disks of " + v.Name, Locks: registry.Locks{Reads: v.Name},
		Work: w, Accept: func(ctx context.Context, _ *tasks.Run) error { return order(ctx) }}
	if overwrites {
		q.Role = client.Admin
	}
	_, err := vf.tasks.Begin(ctx, q)
	return err
}

func (w *verifying) Phases() []tasks.Phase {
	return []tasks.Phase{{Name: "compare", Doing: "comparing the copies", Do: w.verify}}
}

func (w *verifying) verify(ctx context.Context, r *tasks.Run) error {
	run := &client.VerifyRun{}
	if !w.IdleOnly {
		if err := w.follow(ctx, r); w.Rate == 0 || w.Run == nil || w.Run.Running || w.Run.Error != "" || ctx.Err() != nil {
			return err
		}
		*run = *w.Run
	}
	if err := w.verifier.verifyIdle(ctx, r, w.VM, w.Rate, run); err != nil {
		return err
	}
	if run.Copies+run.Others == 0 {
		return api.Refuse("no copy of the disks of %s could be verified", w.VM)
	}
	run.Ended = time.Now().UTC()
	r.SetResult(run)
	return run.Err(w.VM)
}

// reportTime is how long a verification that the primary has begun may take to show in the records.
const reportTime = time.Minute

func (w *verifying) follow(ctx context.Context, r *tasks.Run) error {
	began := time.Now()
	err := r.Follow(ctx, func(s *registry.Snapshot) (bool, error) {
		v, _ := s.VM(w.VM)
		run := cmp.Or(observe.VerificationOf(s, v), &client.Verification{}).Newest
		switch unseen := run == nil || run.Same(w.Before); {
		case unseen && time.Since(began) > reportTime:
			return false, api.Refuse("the primary of %s does not report on the verification: see tandem events %s, and try again", w.VM, w.VM)
		case unseen:
			return false, nil
		case w.Run != nil && !run.Same(w.Run):
			return false, tasks.Cancelled("a newer verification has replaced this one")
		}
		w.Run = run
		r.Progress(client.Progress{Done: run.Done, Total: run.Total})
		if !run.Running && run.Error == "" {
			r.SetResult(run)
		}
		return !run.Running, run.Err(w.VM)
	})
	w.Ended = ctx.Err() == nil || err == nil
	return err
}

func (w *verifying) Undo(ctx context.Context, _ *tasks.Run) error {
	if w.Ended || w.IdleOnly {
		return nil
	}
	_, _, err := w.verifier.relay.Send(ctx, w.VM, control.StopVerifying{})
	if errors.As(err, new(client.Failure)) {
		return nil // the run or the VM has ended
	}
	return err
}
