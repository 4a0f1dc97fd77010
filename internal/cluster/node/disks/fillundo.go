// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/volume"
)

// Undo implements tasks.Work. A new VM is removed with its disks. A VM that was being restored keeps its old disks if they are intact.
func (w *Fill) Undo(ctx context.Context, r *tasks.Run) (err error) {
	switch t := r.Task(); {
	case w.VM.Name == "":
		return nil
	case w.Filled: // The task's host was lost after it had written all data.
		err = w.withVM(ctx, func(c *etcd.Client, s *registry.Snapshot, _ registry.VM) error {
			return w.withdraw(ctx, c, s, nil, "the disks were filled from "+w.View.From)
		})
	case w.Job.Empty:
		w.filler.storage.awaitReport(ctx, w.VM.Name)
		err = cmp.Or(w.dropSnapshot(ctx), w.filler.UndoCreation(ctx, w.VM, w.Job.New(w.VM), t.Err()))
		if err == nil {
			r.Explain(w.VM.Name + " was not created: " + t.Error)
		}
	case w.View.Task != "":
		err = w.undoRestore(ctx, r)
	}
	if errors.Is(err, records.ErrForgotten) {
		return nil
	}
	return err
}

func (w *Fill) undoRestore(ctx context.Context, r *tasks.Run) error {
	t, failed := r.Task(), w.View
	w.filler.storage.awaitReport(ctx, w.VM.Name)
	err := w.withVM(ctx, func(c *etcd.Client, s *registry.Snapshot, v registry.VM) error {
		failed.Over, failed.Whole, failed.Epoch, failed.Ended = t.Error, failed.Intact, 0, max(time.Now().Unix(), v.Told)
		left := &failed
		if t.Outcome == client.TaskCancelled {
			left = w.Before
		}
		if err := w.withdraw(ctx, c, s, left, observe.ProvisioningState(&failed)); err != nil {
			return err
		}
		if v.Power || !failed.Intact || !failed.Stopped {
			return nil
		}
		return powerOn(ctx, c, s, v)
	})
	if err == nil {
		r.Explain(w.VM.Name + ": " + observe.ProvisioningState(&failed))
	}
	return err
}

// UndoCreation deletes a new VM whose disks could not be filled, and those disks. An event gives the reason.
func (fl *Filler) UndoCreation(ctx context.Context, v registry.VM, disks []string, why error) error {
	return fl.records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		now, exists := s.VM(v.Name)
		text := fmt.Sprintf("the VM was not created, because its disks could not be filled: %v", why)
		other := func(o registry.VM) bool { return !o.Is(v) }
		var replicated []string
		for _, disk := range disks {
			if _, given := stores.UsedBy(ctx, s, "", volume.Parse(disk), other); given {
				continue // it holds another VM's data by now
			}
			if volume.Parse(disk).IsReplicated() {
				replicated = append(replicated, disk)
			} else if err := stores.RemoveDisk(ctx, disk); err != nil {
				text += fmt.Sprintf("; %v: 'tandem store delete %s' removes it", err, disk)
			}
		}
		if exists && !other(now) {
			fl.records.Event(ctx, c, v.Name, client.Unmade, 0, "%s", text)
			if err := c.ForgetVM(ctx, s, v.Name); err != nil {
				return err
			}
		}
		return Discard(ctx, c, s, replicated...) // This comes last, because a request to delete a disk is ignored while a VM has the disk.
	})
}
