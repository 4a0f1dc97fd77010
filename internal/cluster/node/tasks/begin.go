// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

const (
	maxRunning = 1000
	// acceptTime is how long the acceptance of a request may take.
	acceptTime = 2 * time.Minute
	// conflictTime is how long a request waits for a conflicting task, which may be just about to end.
	conflictTime = 5 * time.Second
)

// Request asks for a task.
type Request struct {
	Kind   client.TaskKind
	VM, Of string
	Made   time.Time // the VM's creation time, if the task is to be cancelled when that VM is deleted
	Text   string
	Locks  registry.Locks
	Parent string // the task of which this one is a part; this one is cancelled if that ends before either has committed
	Work   Work
	Role   client.Role // the role that the request has needed, if that is higher than Kind.Role
	// Accept runs after the task is recorded and before its first phase. It reserves what the task needs, and does whatever must be
	// done before the client gets its answer. If it fails, it must have changed nothing, and the task's record is deleted.
	Accept func(ctx context.Context, r *Run) error
}

// Begin starts a task on behalf of the user in ctx, or returns the reason for refusing it.
func (rn *Runner) Begin(ctx context.Context, q Request) (client.Task, error) {
	id, err := api.TaskID(ctx)
	if err != nil {
		return client.Task{}, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), acceptTime)
	defer cancel()
	now := time.Now().UTC()
	t := registry.Task{Made: q.Made, Locks: q.Locks, Updated: now, Task: client.Task{ID: id, Kind: q.Kind, VM: q.VM, Of: q.Of, Text: clip(q.Text),
		Parent: q.Parent, Host: rn.records.Self(), By: rn.who(ctx), Role: max(q.Role, rn.kinds[q.Kind].Role), Began: now, State: client.TaskRunning}}
	r := &Run{ID: id, runner: rn, work: q.Work, task: t}
	if _, taken := rn.runs.LoadOrStore(id, r); taken {
		return client.Task{}, idTaken(id)
	}
	if err := r.accept(ctx, q.Accept); err != nil {
		rn.runs.Delete(id)
		return client.Task{}, err
	}
	api.NameTask(ctx, id)
	if rn.local.Later(ctx, r.run) != nil {
		rn.runs.Delete(id) // the next daemon finds the record
	}
	return r.Task().Task, nil
}

// Do is like Begin, but waits for the task to end, and returns its error.
func (rn *Runner) Do(ctx context.Context, q Request) error {
	t, err := rn.Begin(ctx, q)
	if err == nil {
		t, err = rn.await(ctx, t.ID)
	}
	return cmp.Or(err, t.Err())
}

// Repeats reports whether a running task is already doing the same work. If so, it gives that task's ID to the client.
func Repeats(ctx context.Context, s *registry.Snapshot, kind client.TaskKind, w Work) bool {
	work, _ := json.Marshal(w) // Begin reports the error
	t, found := s.FindTask(func(t registry.Task) bool {
		return t.Kind == kind && t.State == client.TaskRunning && bytes.Equal(t.Work, work)
	})
	if found {
		api.NameTask(ctx, t.ID)
	}
	return found
}

func (rn *Runner) who(ctx context.Context) string {
	if api.Who(ctx).By == api.BySocket {
		return "socket on " + rn.records.Self()
	}
	return api.Who(ctx).String()
}

func idTaken(id string) error {
	return api.Failf(http.StatusConflict, "there is a task %s already: choose another ID, or leave out the header %s", id, client.TaskHeader)
}

func (r *Run) accept(ctx context.Context, accept func(context.Context, *Run) error) (err error) {
	t := r.Task()
	if t.Work, err = json.Marshal(r.work); err != nil {
		return err
	}
	c, err := r.runner.record(ctx, t)
	if err != nil {
		return err
	}
	if err := accept(ctx, r); err != nil {
		_ = c.DropTask(ctx, r.ID) // otherwise Keep finds it, and undoes it
		return err
	}
	return r.enter(ctx, r.work.Phases()[0])
}

// record stores a new task, once no other task conflicts with it.
func (rn *Runner) record(ctx context.Context, t registry.Task) (*etcd.Client, error) {
	for end := time.Now().Add(conflictTime); ; {
		c, s, err := rn.records.Load(ctx)
		if err != nil {
			return nil, err
		}
		if _, taken, err := c.Task(ctx, t.ID); taken || err != nil {
			return nil, cmp.Or(err, idTaken(t.ID))
		}
		if len(s.Tasks) >= maxRunning {
			return nil, api.Failf(http.StatusTooManyRequests, "%d tasks are running, which is the limit: try again later", maxRunning)
		}
		t.Generation = s.Identity.Generation
		if other, found := InTheWay(s, t.Locks); found {
			err = Conflict(ctx, other)
		} else {
			err = c.AddTask(ctx, s, t)
		}
		switch {
		case client.TaskConflict.Is(err) && time.Now().Before(end):
			time.Sleep(local.Tick)
		case !errors.Is(err, etcd.ErrChanged):
			return c, err
		}
	}
}

// InTheWay returns a task whose locks conflict with l. It ignores tasks that the cluster has begun by itself, so these block nobody.
func InTheWay(s *registry.Snapshot, l registry.Locks) (registry.Task, bool) {
	return s.FindTask(func(t registry.Task) bool { return t.By != "" && t.Conflict(l) })
}

// Conflict returns the error for a request that conflicts with the task t.
func Conflict(ctx context.Context, t registry.Task) error {
	err := fmt.Errorf("another task is in the way (%s): wait for it with 'tandem task wait %s', or cancel it", t.Text, t.ID)
	if !t.Within(api.Who(ctx).Scope) {
		err = errors.New("a task of an administrator is in the way: try again later")
	}
	return client.Failure{Code: http.StatusConflict, Reason: client.TaskConflict, Err: err}
}

// clip truncates a text to the length that a record may hold.
func clip(text string) string { return fmt.Sprintf("%.1000s", text) }
