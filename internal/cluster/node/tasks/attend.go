// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
)

// attendedKinds are the kinds of task that Attend runs, with the role that each needs.
var attendedKinds = map[client.TaskKind]client.Role{
	client.TaskSnapshotExport:  client.Admin,
	client.TaskFileCopy:        client.Operate,
	client.TaskClusterShutdown: client.Operate,
}

// IsAttended reports whether the tasks of a kind end with their daemon.
func IsAttended(kind client.TaskKind) bool { _, is := attendedKinds[kind]; return is }

// briefTime is how long work that no user has asked for may run before it is listed as a task.
const briefTime = time.Second

// attended is the Work of Attend. After a restart of the daemon it is the zero value.
type attended struct {
	cancel context.CancelCauseFunc
	ended  chan struct{}
	err    error // valid once ended is closed
	run    atomic.Pointer[Run]
}

// Attend calls do, and lists the call as a task that can be cancelled. Use it for work that another daemon must not continue,
// or that has to go on without etcd. The work never waits for the task's record to be written.
func (rn *Runner) Attend(ctx context.Context, q Request, do func(context.Context, func(client.Progress)) error) error {
	work, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w := &attended{cancel: cancel, ended: make(chan struct{})}
	defer close(w.ended)
	q.Work = w
	q.Accept = func(_ context.Context, r *Run) error { w.run.Store(r); return nil }
	rn.local.Go(func() {
		if rn.who(ctx) == "" {
			select {
			case <-w.ended:
				return
			case <-time.After(briefTime):
			}
		}
		if _, err := rn.Begin(api.WithoutTask(ctx), q); err != nil {
			rn.local.Log.Warn("work goes on without a task", "work", q.Text, "err", err)
		}
	})
	w.err = do(work, w.report)
	if w.err != nil {
		w.err = cmp.Or(context.Cause(work), w.err)
	}
	return w.err
}

func (w *attended) report(p client.Progress) {
	if r := w.run.Load(); r != nil {
		r.Progress(p)
	}
}

func (w *attended) Phases() []Phase { return []Phase{{Name: "work", Doing: "working", Do: w.await}} }

func (w *attended) await(ctx context.Context, _ *Run) error {
	if w.ended == nil {
		return api.Refuse("its daemon has restarted before the work had ended")
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-w.ended:
	}
	if w.err != nil {
		return api.Refuse("%v", w.err) // so that the phase is not repeated
	}
	return nil
}

// Undo ends the work. What has been done stays.
func (w *attended) Undo(_ context.Context, r *Run) error {
	if w.cancel != nil {
		w.cancel(r.Task().Err())
	}
	return nil
}
