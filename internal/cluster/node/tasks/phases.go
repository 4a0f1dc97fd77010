// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// settleTime is how long a resumed task retries after errors, because a store or the network may come up later than the daemon.
const settleTime = time.Minute

// run works on a task until it has ended or gone to another host, or the daemon stops.
func (r *Run) run(ctx context.Context) {
	defer r.runner.runs.Delete(r.ID)
	for t := r.Task(); !t.Over() && t.Host == r.runner.records.Self(); t = r.Task() {
		step := r.advance
		if t.State == client.TaskUndoing {
			step = r.undo
		}
		if step(ctx) != nil {
			break
		}
	}
	if ctx.Err() == nil {
		r.runner.removeDirs(r.ID)
		r.runner.prune(ctx)
	}
}

// advance does the phase that is due, and records what follows it.
func (r *Run) advance(ctx context.Context) error {
	phases, step := r.work.Phases(), r.Task().Step
	i := slices.IndexFunc(phases, func(p Phase) bool { return p.Name == step })
	err := errors.New("the daemon stopped before it had accepted the request: try again")
	if i >= 0 {
		err = r.do(ctx, phases[i])
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return r.save(ctx, func(t *registry.Task) { giveUp(t, err) })
	case i+1 < len(phases):
		return r.enter(ctx, phases[i+1])
	}
	return r.end(ctx, client.TaskDone)
}

// enter records p as the next phase, on the host on which the task has reserved space. A cancelled task is undone instead.
func (r *Run) enter(ctx context.Context, p Phase) error {
	return r.save(ctx, func(t *registry.Task) {
		t.Step, t.Restarts = p.Name, 0
		if err := cancellation(*t); err != nil {
			giveUp(t, err)
			return
		}
		t.Phase, t.Doing, t.Progress, t.Left = p.Name, clip(p.Doing), client.Progress{}, 0
		t.Host, t.Committed = cmp.Or(t.Need.Host, t.Host), t.Committed || p.Commits
	})
}

func cancellation(t registry.Task) error {
	if t.CancelledBy == "" || t.Committed {
		return nil
	}
	return Cancelled("the task was cancelled (by " + t.CancelledBy + ")")
}

// giveUp puts a task into the state in which it is undone, unless it is in that state already.
func giveUp(t *registry.Task, why error) {
	if t.State == client.TaskUndoing {
		return
	}
	t.State, t.Outcome, t.Error = client.TaskUndoing, client.TaskFailed, clip(why.Error())
	t.Doing, t.Progress, t.Left = "undoing what was done", client.Progress{}, 0
	if errors.As(why, new(Cancelled)) {
		t.Outcome = client.TaskCancelled
	}
}

// do runs a phase. Meanwhile it records the progress and watches the free space.
func (r *Run) do(ctx context.Context, p Phase) error {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	r.change(func(*registry.Task) { r.abort = abort })
	watchers.Go(func() { r.report(ctx) })
	watchers.Go(func() { r.guardRoom(ctx) })
	r.Show(ctx, p.Name, p.Doing)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := local.RetryWhile(ctx, r.shouldRetry, func() error { return p.Do(ctx, r) }); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	r.breakpoint(ctx, "after-"+p.Name)
	return nil
}

// shouldRetry reports whether a phase is repeated after an error.
func (r *Run) shouldRetry(err error) bool {
	if records.Silent(err) || errors.Is(err, etcd.ErrChanged) {
		return true
	}
	f, answered := errors.AsType[client.Failure](err)
	refused := answered && f.Code != http.StatusBadGateway && f.Code != http.StatusServiceUnavailable
	unwanted := errors.As(err, new(Cancelled)) || errors.Is(err, records.ErrForgotten)
	final := refused || unwanted || errors.Is(err, syscall.ENOSPC)
	return !final && time.Since(r.resumed) < settleTime
}

// interrupt aborts the present phase, unless why is nil.
func (r *Run) interrupt(why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if why != nil && r.abort != nil {
		r.abort(why)
	}
}

// report records the progress, and that the task's host is still working on it.
func (r *Run) report(ctx context.Context) {
	recorded := r.Task()
	local.Every(ctx, time.Second, func() {
		if t := r.Task(); t.Progress != recorded.Progress || t.Doing != recorded.Doing || time.Since(t.Updated).Abs() > time.Minute {
			recorded = t
			r.interrupt(r.update(ctx, func(*registry.Task) {}))
		}
	})
}

func (r *Run) undo(ctx context.Context) error {
	r.breakpoint(ctx, "in-undo")
	r.runner.removeDirs(r.ID) // first, because space may be short
	retryable := func(err error) bool { return !errors.Is(err, ErrTooLate) && !errors.As(err, new(client.Failure)) }
	switch err := local.RetryWhile(ctx, retryable, func() error { return r.work.Undo(ctx, r) }); {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, ErrTooLate) && !r.Task().Committed:
		return r.save(ctx, r.goOn)
	case err != nil:
		r.Warn("the task was not undone completely: %v", err)
	}
	r.breakpoint(ctx, "after-undo")
	return r.end(ctx, r.Task().Outcome)
}

// goOn puts a task that can't be undone back to work. One that was only interrupted while it was accepted can still be cancelled.
func (r *Run) goOn(t *registry.Task) {
	phases := r.work.Phases()
	p := phases[max(0, slices.IndexFunc(phases, func(p Phase) bool { return p.Name == t.Step }))]
	t.Committed = p.Commits || t.Step != "" || t.CancelledBy != ""
	t.State, t.Error, t.Step, t.Phase, t.Doing = client.TaskRunning, "", cmp.Or(t.Step, p.Name), p.Name, clip(p.Doing)
}

// Explain replaces the error of a task that is being undone, to add what has become of its VM.
func (r *Run) Explain(text string) { r.change(func(t *registry.Task) { t.Error = clip(text) }) }

func (r *Run) end(ctx context.Context, outcome client.TaskState) error {
	r.runner.removeDirs(r.ID)
	return r.update(ctx, func(t *registry.Task) { finish(t, outcome) })
}

func finish(t *registry.Task, outcome client.TaskState) {
	t.State, t.Ended, t.Doing, t.Progress, t.Left = outcome, time.Now().UTC(), "", client.Progress{}, 0
}
