// SPDX-License-Identifier: Apache-2.0

package older

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/specs"
)

// A daemon up to 0.5 has no tasks, and keeps running for a while after the program is upgraded. These views present its reports
// as tasks.

// TaskView returns a task as it is now.
type TaskView = func(context.Context) (client.Task, error)

// taskOf returns a task that has failed if failure is set, and that is otherwise done or still running.
func taskOf(done bool, failure error, result any) (t client.Task) {
	if done {
		t.State = client.TaskDone
	}
	if failure != nil {
		t.State, t.Error = client.TaskFailed, failure.Error()
	}
	t.Result, _ = json.Marshal(result) // it was decoded from JSON
	return t
}

// errorIfReason returns an error that ends with the reason why, or nil if why is empty.
func errorIfReason(why, format string, args ...any) error {
	if why == "" {
		return nil
	}
	return fmt.Errorf(format+": %s", append(args, why)...)
}

// Move follows the move of a copy.
func Move(daemon *client.Client, vm string, q client.MoveRequest) TaskView {
	return func(ctx context.Context) (client.Task, error) {
		v, err := daemon.VM(ctx, vm)
		if v.Move == nil || v.Move.Role != q.Role || v.Move.To != q.To {
			return taskOf(false, errors.New("this move was replaced by a newer one"), nil), err
		}
		return taskOf(v.Move.Done, errorIfReason(v.Move.Over, "%s stays where it is", vm), nil), nil
	}
}

// Filling follows a clone, a restore or a new VM's disks.
func Filling(daemon *client.Client, vm *string) TaskView {
	return func(ctx context.Context) (client.Task, error) {
		v, err := daemon.VM(ctx, *vm)
		switch f := v.Filling; {
		case client.Missing(err):
			return taskOf(false, cmp.Or(whyGone(ctx, daemon, *vm), err), nil), nil
		case f == nil:
			return taskOf(true, nil, nil), err
		case f.Over != "":
			return taskOf(false, errorIfReason(v.Detail, "%s", *vm), nil), nil
		default:
			return client.Task{Doing: "copying " + f.From, Progress: client.Progress{Done: f.Done, Total: f.Size}}, nil
		}
	}
}

// whyGone says why a VM is gone whose disks were being filled.
func whyGone(ctx context.Context, daemon *client.Client, vm string) error {
	events, _ := daemon.Events(ctx, vm)
	if n := len(events); n > 0 && events[n-1].Kind == client.Unmade {
		return fmt.Errorf("%s: %s", vm, events[n-1].Text)
	}
	return nil
}

// reportTime is how long such a daemon may take to show work that a replica has begun.
const reportTime = time.Minute

func unreported(vm string, since time.Time) error {
	if time.Since(since) < reportTime {
		return nil
	}
	return fmt.Errorf("no copy of %s reports on this work: see tandem events %s, and try again", vm, vm)
}

// Snapshot follows a snapshot.
func Snapshot(daemon *client.Client, vm string, begun *client.SnapshotBegun) TaskView {
	var seen time.Time
	return func(ctx context.Context) (client.Task, error) {
		list, err := daemon.Snapshots(ctx, vm)
		i := slices.IndexFunc(list, func(s client.SnapshotInfo) bool { return s.Name == begun.Name })
		seen = cmp.Or(seen, time.Now())
		if i < 0 {
			return taskOf(false, unreported(vm, seen), nil), err
		}
		t := taskOf(list[i].State == client.SnapshotWhole, errorIfReason(list[i].Error, "the snapshot failed"), list[i])
		t.Doing, t.Progress, seen = "copying the disks", list[i].Progress, time.Now()
		return t, nil
	}
}

// DiskMove follows the move of a disk.
func DiskMove(daemon *client.Client, before client.VMInfo, slot int) TaskView {
	return func(ctx context.Context) (client.Task, error) {
		m, err := daemon.DiskMove(ctx, before.Name) // first, so that a move that has ended shows in the VM
		if m.Phase != "" || err != nil && !client.Missing(err) {
			return client.Task{Doing: "copying the disk", Progress: client.Progress{Done: m.Copied, Total: m.Size}}, err
		}
		v, err := daemon.VM(ctx, before.Name)
		if specs.AddressIn(v.VM, slot) != specs.AddressIn(before.VM, slot) {
			return taskOf(true, nil, nil), err
		}
		return taskOf(false, errorIfReason(cmp.Or(m.Error, "the primary was lost during the copy; try again"), "disk %d of %s stays where it is", slot, v.Name), nil), err
	}
}

// Verification follows the verification after the one in before.
func Verification(daemon *client.Client, vm string, before *client.Verification) TaskView {
	began := time.Now()
	return func(ctx context.Context) (client.Task, error) {
		v, err := daemon.VM(ctx, vm)
		run := cmp.Or(v.Verification, before).Newest
		if run == nil || run.Same(before.Newest) {
			return taskOf(false, unreported(vm, began), nil), err
		}
		t := taskOf(!run.Running, run.Err(vm), run)
		t.Doing, t.Progress = "comparing the copies", client.Progress{Done: run.Done, Total: run.Total}
		return t, nil
	}
}

// Job follows a rewind.
func Job(daemon *client.Client, vm string, begun *client.ArchiveJob) TaskView {
	return func(ctx context.Context) (client.Task, error) {
		j, err := daemon.ArchiveJob(ctx, vm, begun.ID)
		t := taskOf(j.Phase == client.JobDone, errorIfReason(j.Error, "%s", vm), nil)
		t.Doing, t.Progress, t.Warnings = string(j.Phase), j.Progress, j.Warnings
		return t, err
	}
}
