// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
	"uuid"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// Fill is the work of a task that creates, clones or restores a VM, and a part of a rewind.
//
// Whatever needs space comes first, so that a lack of space leaves the old data as it is: replicated disks are written to new
// files while the VM still runs, and stores allocate their blocks before any is overwritten.
type Fill struct {
	filler *Filler

	VM    registry.VM `json:"vm"`
	Job   Job         `json:"job"`
	From  map[int]int `json:"from,omitempty"` // see Job.from
	Live  bool        `json:"live,omitempty"` // the source is a running VM, of which a temporary snapshot is taken
	Taker taker       `json:"taker,omitzero"` // of the snapshot for that

	// View is the record of the job in etcd. While it shows work in progress, no daemon of any release starts the VM.
	View   registry.Provisioning  `json:"view"`
	Before *registry.Provisioning `json:"before,omitempty"` // the record that View has replaced, if any

	SourceEpoch uint64 `json:"source_epoch,omitempty"` // the epoch of the source VM, if that is cloned while it is off
	Token       string `json:"token,omitempty"`        // the owner's name under which the task claims an epoch
	Filled      bool   `json:"filled,omitempty"`       // all data has been written

	Sources sourceVersions `json:"sources,omitempty"` // from before the first read

	GenerationID string `json:"generation_id,omitempty"` // the ID that the VM gets with its new disks
}

// NewFill returns a Fill whose VM and Job the caller still has to set.
func (fl *Filler) NewFill() *Fill { return &Fill{filler: fl} }

func (w *Fill) begin(ctx context.Context, enter func(context.Context) error, prepare func(context.Context, *tasks.Run) error) error {
	vm, f := w.VM.Name, w.Job
	q := tasks.Request{Kind: client.TaskCreate, VM: vm, Text: fmt.Sprintf("create %s from %s", vm, f), Locks: registry.Locks{Changes: vm}, Work: w}
	switch {
	case !f.Empty:
		q.Kind, q.Text = client.TaskRestore, "restore "+f.String()
	case f.Of != "" && f.Of != vm:
		q.Kind, q.Of = client.TaskClone, f.Of
		if f.Snapshot == "" || w.Live {
			q.Locks.Reads = f.Of
		}
	}
	q.Accept = func(ctx context.Context, r *tasks.Run) error {
		if err := enter(ctx); err != nil {
			return err
		}
		err := prepare(ctx, r)
		if err != nil && f.Empty {
			return errors.Join(err, w.filler.UndoCreation(ctx, w.VM, f.New(w.VM), err))
		}
		return err
	}
	_, err := w.filler.tasks.Begin(ctx, q)
	return err
}

// Prepare has a host check the sources, claims the space there, and publishes the job.
func (w *Fill) Prepare(ctx context.Context, r *tasks.Run, host string) error {
	_, s, v, err := w.filler.records.LoadVM(ctx, w.VM.Name)
	if err == nil && !w.Job.Empty {
		err = CheckRestorable(s, v)
	}
	if err != nil {
		return err
	}
	plan, err := w.filler.planAt(ctx, s, host, v.Name, w.Job)
	if err != nil {
		return err
	}
	w.Job.Slots, w.From, w.SourceEpoch = plan.Slots, plan.From, s.Claims[w.Job.Of].Epoch
	return w.claim(ctx, r, s, plan.Size, registry.Need{Host: host, Disks: plan.Need, Stores: plan.Stores})
}

func (w *Fill) claim(ctx context.Context, r *tasks.Run, s *registry.Snapshot, size uint64, need registry.Need) error {
	v, f := w.VM, w.Job
	if before, had := s.Provisionings[v.Name]; before.Task != r.ID {
		w.View = registry.Provisioning{Task: r.ID, Made: v.Made, From: f.String(), Of: f.Of, Snapshot: f.Snapshot, New: f.New(v),
			Intact: !f.Empty && s.Provisioning(v) == nil}
		if had {
			w.Before = &before
		}
	}
	w.View.Size = size
	r.EndWith(v)
	if err := r.Reserve(ctx, need); err != nil {
		return err
	}
	return w.publish(ctx)
}

// publish writes View to etcd, unless the VM or the task is gone, or another job has begun.
func (w *Fill) publish(ctx context.Context) error {
	w.View.Node, w.View.Ended = w.filler.records.Self(), time.Now().Unix()
	return w.withVM(ctx, func(c *etcd.Client, s *registry.Snapshot, v registry.VM) error {
		_, runs := s.Task(w.View.Task)
		f := s.Provisioning(v)
		anotherRuns := f != nil && f.Over == "" && f.Task != w.View.Task
		if !runs || anotherRuns && !w.Job.Empty {
			return records.ErrForgotten
		}
		return c.SaveSide(ctx, s, v, &w.View)
	})
}

// withVM is like Records.Retry, but fails with records.ErrForgotten once the VM has been deleted.
func (w *Fill) withVM(ctx context.Context, do func(*etcd.Client, *registry.Snapshot, registry.VM) error) error {
	return w.filler.records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		if v, exists := s.VM(w.VM.Name); exists && !v.Deleted && v.Is(w.VM) {
			return do(c, s, v)
		}
		return records.ErrForgotten
	})
}

// Phases implements tasks.Work. A restore commits when it stops the VM, whose memory is then lost.
func (w *Fill) Phases() (list []tasks.Phase) {
	add := func(needed bool, p tasks.Phase) {
		if needed {
			list = append(list, p)
		}
	}
	add(w.Live, tasks.Phase{Name: "snapshot", Doing: "taking a temporary snapshot of " + w.Job.Of, Do: w.awaitSnapshot})
	add(true, tasks.Phase{Name: "copy", Doing: "copying " + w.Job.String(), Do: w.stage})
	add(!w.Job.Empty, tasks.Phase{Name: "stop", Doing: "stopping the VM", Do: w.stopVM, Commits: true})
	add(true, tasks.Phase{Name: "write", Doing: "writing the disks", Do: w.attempt((*fillAttempt).writeDisks)})
	add(true, tasks.Phase{Name: "finish", Doing: "handing the disks to the VM", Do: w.finish, Commits: true})
	return list
}

// stage finds damage in the source while the VM still has its old data, and then writes what can be written beside that.
func (w *Fill) stage(ctx context.Context, r *tasks.Run) error {
	if err := w.filler.repairSource(ctx, w.Job); err != nil {
		return err
	}
	w.View.Done = 0
	return w.attempt((*fillAttempt).stageDisks)(ctx, r)
}

// stopVM powers off a VM that is to be restored, unless it has changed since the plan.
func (w *Fill) stopVM(ctx context.Context, r *tasks.Run) error {
	return w.withVM(ctx, func(c *etcd.Client, s *registry.Snapshot, v registry.VM) error {
		switch protected := observe.CheckDeletable(v); {
		case !slices.Equal(v.Spec.Text().Disks, w.VM.Spec.Text().Disks):
			return api.Refuse("a disk of %s was moved or replaced meanwhile: try again", v.Name)
		case protected != nil && w.View.Intact:
			return protected
		case !v.Power:
			return nil
		}
		w.View.Stopped = observe.IsOn(s, v)
		if err := r.Save(ctx); err != nil {
			return err
		}
		v.Revision, v.Power = v.Revision+1, false
		return c.SaveVM(ctx, s, v)
	})
}

// finish removes View from etcd, and starts the VM if that was requested.
func (w *Fill) finish(ctx context.Context, r *tasks.Run) error {
	w.Filled, w.GenerationID = true, cmp.Or(w.GenerationID, uuid.New().String())
	if err := cmp.Or(r.Save(ctx), os.RemoveAll(r.Dir(local.DisksDir)), w.dropSnapshot(ctx)); err != nil {
		return err
	}
	w.filler.storage.awaitReport(ctx, w.VM.Name)
	var left *registry.Provisioning
	if w.Job.Resume {
		w.View.Whole, w.View.Resume, left = true, w.Job.Snapshot, &w.View
	}
	err := w.withVM(ctx, func(c *etcd.Client, s *registry.Snapshot, v registry.VM) error {
		if v.GenerationID != w.GenerationID { // The ID must change before the VM can start.
			v.GenerationID = w.GenerationID
			return cmp.Or(c.SaveVM(ctx, s, v), etcd.ErrChanged) // Retry calls this function again with the new record.
		}
		if err := w.withdraw(ctx, c, s, left, "the disks were filled from "+w.View.From); err != nil {
			return err
		}
		if !w.Job.Start || v.Power || s.Claims[v.Name].Epoch != w.View.Epoch {
			return nil
		}
		v.Told = time.Now().Unix()
		return powerOn(ctx, c, s, v)
	})
	if err == nil {
		w.filler.storage.dropLeftovers(ctx, w.VM, w.Job)
	}
	return err
}

// withdraw replaces View in etcd by left, which may be nil, and records an event. It does nothing the second time.
func (w *Fill) withdraw(ctx context.Context, c *etcd.Client, s *registry.Snapshot, left *registry.Provisioning, event string) error {
	vm := w.VM.Name
	if f := s.Provisionings[vm]; f.Task != w.View.Task || f.Whole || f.Over != "" {
		return nil
	}
	err := c.SaveSide(ctx, s, w.VM, left)
	if err == nil {
		w.filler.records.Event(ctx, c, vm, "disks", s.Claims[vm].Epoch, "%s", event)
	}
	return err
}

func powerOn(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM) error {
	v.Revision++
	v.Power, v.Asked = true, v.Revision
	return c.SaveVM(ctx, s, v)
}

func (w *Fill) dropSnapshot(ctx context.Context) error {
	if !w.Job.Drop {
		return nil
	}
	return w.filler.catalog.DropByName(ctx, w.Job.Of, w.Job.Snapshot)
}
