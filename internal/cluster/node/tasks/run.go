// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

// Run is a task that this daemon is working on. Its phases report through it.
type Run struct {
	ID      string
	runner  *Runner
	work    Work
	resumed time.Time // when this daemon took it up after an interruption

	saving sync.Mutex // held during an update

	mu    sync.Mutex
	task  registry.Task
	first sample                  // the first progress report of the present phase
	abort context.CancelCauseFunc // ends the present phase
}

// sample is how many bytes were done at a time.
type sample struct {
	at   time.Time
	done uint64
}

// Task returns the task as it is now. The record follows within a second.
func (r *Run) Task() (t registry.Task) {
	r.change(func(now *registry.Task) { t = *now })
	return t
}

func (r *Run) change(f func(*registry.Task)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.task)
}

// Show displays the name of the step that begins now, within a phase.
func (r *Run) Show(ctx context.Context, phase, doing string) {
	r.change(func(t *registry.Task) {
		t.Phase, t.Doing, t.Progress, t.Left, r.first = phase, clip(doing), client.Progress{}, 0, sample{}
	})
	r.breakpoint(ctx, "in-"+phase)
}

// Progress reports how far the phase is, and estimates the rest from its average speed.
func (r *Run) Progress(p client.Progress) {
	r.change(func(t *registry.Task) {
		if r.first.at.IsZero() || p.Done <= r.first.done || p.Done < t.Done {
			r.first = sample{time.Now(), p.Done}
		}
		t.Progress, t.Left = p, secondsLeft(p, p.Done-r.first.done, time.Since(r.first.at))
	})
}

// secondsLeft estimates the remaining time from the bytes that were done in a period. It is 0 if there is too little data.
func secondsLeft(p client.Progress, bytes uint64, in time.Duration) int64 {
	if bytes == 0 || in < time.Second || p.Done >= p.Total {
		return 0
	}
	return int64(min(math.Ceil(in.Seconds()*float64(p.Total-p.Done)/float64(bytes)), math.MaxInt32))
}

// Warn adds a warning, unless the task has it already.
func (r *Run) Warn(format string, args ...any) {
	r.change(func(t *registry.Task) {
		if text := clip(fmt.Sprintf(format, args...)); !slices.Contains(t.Warnings, text) {
			t.Warnings = append(t.Warnings, text)
		}
	})
}

// Warnings calls Warn for each text.
func (r *Run) Warnings(texts []string) {
	for _, text := range texts {
		r.Warn("%s", text)
	}
}

// SetResult gives the task its result.
func (r *Run) SetResult(v any) {
	r.change(func(t *registry.Task) { t.Result, _ = json.Marshal(v) }) // the API's types all have an encoding
}

// EndWith has the task undone if the VM is deleted. It is for a task whose VM did not exist yet when the task began.
func (r *Run) EndWith(v registry.VM) { r.change(func(t *registry.Task) { t.Made = v.Made }) }

// Save records the Work in the middle of a phase.
func (r *Run) Save(ctx context.Context) error { return r.save(ctx, func(*registry.Task) {}) }

func (r *Run) save(ctx context.Context, f func(*registry.Task)) error {
	work, err := json.Marshal(r.work)
	if err != nil {
		return err
	}
	return r.update(ctx, func(t *registry.Task) { t.Work = work; f(t) })
}

var errLost = errors.New("another host has taken over the task")

// update applies f to the task and stores the result, waiting for etcd as long as necessary. f sees the newest cancellation,
// and may be called more than once.
func (r *Run) update(ctx context.Context, f func(*registry.Task)) error {
	r.saving.Lock()
	defer r.saving.Unlock()
	return local.RetryWhile(ctx, func(err error) bool { return !errors.Is(err, errLost) }, func() error {
		c, stored, err := r.runner.read(ctx, r.ID)
		if client.Missing(err) {
			return errLost
		}
		if err != nil {
			return err
		}
		if stored.Over() || stored.Host != r.runner.records.Self() {
			return errLost
		}
		apply := func(t *registry.Task) {
			t.Revision, t.Generation, t.CancelledBy, t.Updated = stored.Revision, stored.Generation, stored.CancelledBy, time.Now().UTC()
			f(t)
		}
		next := r.Task()
		apply(&next)
		if err = c.SaveTask(ctx, next); err == nil {
			r.change(apply)
		}
		return err
	})
}

// Follow waits for work that others do. It calls check after each change of the records, until check is done or fails.
func (r *Run) Follow(ctx context.Context, check func(*registry.Snapshot) (done bool, err error)) error {
	var failure error
	err := r.runner.records.Await(ctx, func(s *registry.Snapshot) (done bool) {
		done, failure = check(s.Clone())
		return done || failure != nil
	})
	return cmp.Or(failure, err)
}

// Poll waits for something that the records do not show. It calls check at growing intervals, until check is done or fails.
func Poll(ctx context.Context, check func() (done bool, err error)) error {
	for began := time.Now(); ; {
		if done, err := check(); done || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(min(local.LookTime+time.Since(began)/10, time.Second)):
		}
	}
}
