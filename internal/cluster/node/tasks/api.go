// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

const (
	// keepTime is how long a task is listed after it has ended.
	keepTime = 7 * 24 * time.Hour
	// keptTasks limits the number of listed tasks. It applies separately to the tasks of users and to those of the cluster itself.
	keptTasks = 500
)

// List returns the tasks that the caller may see, the oldest first.
func (rn *Runner) List(ctx context.Context, query url.Values) ([]client.Task, error) {
	c, err := rn.records.Connected()
	if err != nil {
		return nil, err
	}
	all, err := c.Tasks(ctx)
	kept, _ := expire(all, time.Now())
	list, vm := []client.Task{}, query.Get("vm")
	for _, t := range kept {
		if t.Within(api.Who(ctx).Scope) && (vm == "" || t.VM == vm || t.Of == vm) {
			list = append(list, rn.withHostState(t))
		}
	}
	slices.SortFunc(list, func(a, b client.Task) int { return a.Began.Compare(b.Began) })
	return list, err
}

// expire divides the tasks into those that are kept, and those that are too old or too many.
func expire(all []registry.Task, now time.Time) (kept, old []client.Task) {
	slices.SortFunc(all, func(a, b registry.Task) int { return b.Ended.Compare(a.Ended) })
	count := map[bool]int{}
	for _, t := range all {
		asked := t.By != ""
		count[asked]++
		if t.Over() && (count[asked] > keptTasks || now.Sub(t.Ended) > keepTime) {
			old = append(old, t.Task)
		} else {
			kept = append(kept, t.Task)
		}
	}
	return kept, old
}

// prune deletes the records of old tasks. After an error, it tries again when the next task ends.
func (rn *Runner) prune(ctx context.Context) {
	if c, err := rn.records.Connected(); err == nil {
		all, _ := c.Tasks(ctx)
		_, old := expire(all, time.Now())
		for _, t := range old {
			_ = c.DropTask(ctx, t.ID)
		}
	}
}

// read returns the record of a task. For a limited token, the tasks of other VMs do not exist.
func (rn *Runner) read(ctx context.Context, id string) (c *etcd.Client, t registry.Task, err error) {
	if c, err = rn.records.Connected(); err != nil {
		return nil, t, err
	}
	t, found, err := c.Task(ctx, id)
	if err == nil && (!found || !t.Within(api.Who(ctx).Scope)) {
		return c, registry.Task{}, fmt.Errorf("%w: tandem task list shows the tasks", api.NotFound("task", fmt.Sprintf("%.40q", id)))
	}
	return c, t, err
}

// Get returns a task. If this host runs the task, the progress is newer than that in the record.
func (rn *Runner) Get(ctx context.Context, id string) (client.Task, error) {
	_, t, err := rn.read(ctx, id)
	if r, runs := rn.runs.Load(id); runs && t.State == client.TaskRunning {
		now := r.(*Run).Task()
		t.Phase, t.Doing, t.Progress, t.Left = now.Phase, now.Doing, now.Progress, now.Left
	}
	if err != nil {
		return t.Task, err
	}
	return rn.withHostState(t.Task), nil
}

// withHostState replaces the last progress of a task whose host is down, because that task is not moving.
func (rn *Runner) withHostState(t client.Task) client.Task {
	s := rn.records.Newest()
	h, _ := s.Node(t.Host)
	hostIsDown := t.Host != rn.records.Self() && !h.Witness && !s.IsAlive(t.Host)
	if !t.Over() && hostIsDown {
		t.Doing, t.Progress, t.Left = "waiting for "+t.Host+", which is down", client.Progress{}, 0
	}
	return t
}

// Wait returns a task once it has ended, in whichever way.
func (rn *Runner) Wait(ctx context.Context, id string, query url.Values) (client.Task, error) {
	limit, err := api.WaitTime(query)
	if err != nil {
		return client.Task{}, err
	}
	waiting, cancel := api.While(ctx)
	defer cancel()
	defer time.AfterFunc(limit, cancel).Stop()
	t, err := rn.await(waiting, id)
	if err != nil {
		t, err = rn.Get(ctx, id)
	}
	if err == nil && !t.Over() {
		err = client.Failure{Code: http.StatusConflict, Reason: client.NotYet, Err: fmt.Errorf("the task %s has not ended yet (%s): ask again", id, t.Doing)}
	}
	return t, err
}

func (rn *Runner) await(ctx context.Context, id string) (t client.Task, err error) {
	err = Poll(ctx, func() (done bool, err error) {
		t, err = rn.Get(ctx, id)
		if client.Missing(err) {
			return false, err
		}
		return t.Over(), nil
	})
	return t, err
}

// Cancel asks for a task to be undone. The caller needs the role that was needed to begin the task.
func (rn *Runner) Cancel(ctx context.Context, id string) (client.Task, error) {
	for {
		c, t, err := rn.read(ctx, id)
		if t.Parent != "" && !t.Over() {
			if _, parent, _ := rn.read(ctx, t.Parent); parent.State == client.TaskRunning { // otherwise it is being undone, or gone
				return rn.Cancel(ctx, parent.ID)
			}
		}
		err = cmp.Or(err, api.Need(ctx, t.Role))
		switch {
		case err != nil, t.State == client.TaskUndoing, t.State == client.TaskCancelled:
			return t.Task, err
		case t.Over():
			return t.Task, api.Failf(http.StatusConflict, "the task %s has already ended as %s, so there is nothing to cancel", id, t.State)
		case t.Committed:
			return t.Task, api.Failf(http.StatusConflict, "the task %s can no longer be undone, because it is already %s: 'tandem task wait %s' waits for its end", id, t.Doing, id)
		}
		t.CancelledBy = cmp.Or(t.CancelledBy, rn.who(ctx))
		if err := c.SaveTask(ctx, t); !errors.Is(err, etcd.ErrChanged) {
			return t.Task, err
		}
	}
}

// CancelOf cancels a VM's task of a kind, and waits until it is undone.
func (rn *Runner) CancelOf(ctx context.Context, vm string, kind client.TaskKind) error {
	_, s, err := rn.records.Load(ctx)
	if err != nil {
		return err
	}
	running, found := s.TaskOf(vm, kind)
	if !found {
		return api.Failf(http.StatusConflict, "%s has no %s to cancel: tandem task list shows its tasks", vm, kind)
	}
	t, err := rn.Cancel(ctx, running.ID)
	if err == nil {
		t, err = rn.await(ctx, t.ID)
	}
	if t.State == client.TaskDone {
		err = api.Failf(http.StatusConflict, "%w: it is done", ErrTooLate)
	}
	return err
}
