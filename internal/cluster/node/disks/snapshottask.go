// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// snapshotting is the work of a task that takes a snapshot.
type snapshotting struct {
	filler *Filler

	VM     string `json:"vm"`
	Number uint64 `json:"number"`
	OffOn  string `json:"off_on,omitempty"` // the host that copies the disks, if the VM is off
	Epoch  uint64 `json:"epoch"`
	Taker  taker  `json:"taker,omitzero"`   // if the VM runs
	Failed bool   `json:"failed,omitempty"` // the replica or daemon that took the snapshot has given up, and removed its files
}

// TakeSnapshot begins a snapshot of a VM, whether it runs or not.
func (fl *Filler) TakeSnapshot(ctx context.Context, name string) (client.SnapshotBegun, error) {
	number := uint64(time.Now().UnixMilli())
	c, s, _, err := fl.records.LoadVM(ctx, name)
	if err == nil {
		_, err = fl.tasks.Begin(ctx, fl.snapshotRequest(name, number))
	}
	if err != nil {
		return client.SnapshotBegun{}, err
	}
	fl.records.RecordRequest(ctx, c, name, s.Claims[name].Epoch, "snapshot %s", snapshot.Name(number))
	return client.SnapshotBegun{Name: snapshot.Name(number)}, nil
}

// TakeScheduled takes the snapshot with the given number, and waits until it is complete.
func (fl *Filler) TakeScheduled(ctx context.Context, name string, number uint64) error {
	return fl.tasks.Do(ctx, fl.snapshotRequest(name, number))
}

func (fl *Filler) snapshotRequest(vm string, number uint64) tasks.Request {
	w := &snapshotting{filler: fl, VM: vm, Number: number}
	return tasks.Request{Kind: client.TaskSnapshot, VM: vm, Text: "take the snapshot " + snapshot.Name(number) + " of " + vm,
		Locks: snapshots.Locks(vm), Work: w, Accept: w.accept}
}

func (w *snapshotting) accept(ctx context.Context, r *tasks.Run) error {
	fl := w.filler
	_, s, v, err := fl.records.LoadVM(ctx, w.VM)
	if err == nil {
		err = observe.CheckArrived(s, v)
	}
	if err != nil {
		return err
	}
	need := fl.snapshotNeed(ctx, s, v)
	if v.Deleted || observe.IsOn(s, v) || observe.IsThere(observe.InstanceOf(s, v).Primary) {
		if err = r.Reserve(ctx, need); err == nil {
			err = fl.orderSnapshot(ctx, s, v, w.Number, &w.Taker)
		}
		return err
	}
	if f := s.Provisioning(v); f != nil {
		return api.Refuse("%s: %s", v.Name, observe.ProvisioningState(f))
	}
	if need.Host, err = fl.records.DiskHost(s, v); err != nil {
		return err
	}
	w.OffOn, w.Epoch = need.Host, s.Claims[v.Name].Epoch
	name := snapshot.Name(w.Number)
	r.SetResult(client.SnapshotInfo{Snapshot: client.Snapshot{Name: name, Taken: snapshot.Time(name)}, Host: w.OffOn, State: client.SnapshotTaking})
	return r.Reserve(ctx, need)
}

// memoryCompression is the factor by which a guest's memory is expected to shrink in a snapshot. A task is refused if even that does not fit.
const memoryCompression = 4

// snapshotNeed estimates the space for a snapshot, on the host of the copy that will take it.
func (fl *Filler) snapshotNeed(ctx context.Context, s *registry.Snapshot, v registry.VM) registry.Need {
	in, need := observe.InstanceOf(s, v), registry.Need{Host: fl.records.Self()}
	if in.Primary.State == cluster.Running {
		need.Host, need.Snapshots = in.Primary.Host, uint64(in.Size.Memory)/memoryCompression
	}
	if in.Backup.State == cluster.Protected {
		need.Host = in.Backup.Host
	}
	for slot, disk := range v.Spec.Disks {
		if !disk.IsEmpty() && !stores.ReadOnlyDisk(ctx, disk) {
			need.Snapshots += fl.dataOn(ctx, s, v, slot)
		}
	}
	return need
}

func (w *snapshotting) Phases() []tasks.Phase {
	return []tasks.Phase{{Name: "take", Doing: "copying the disks", Do: w.take}}
}

func (w *snapshotting) take(ctx context.Context, r *tasks.Run) (err error) {
	switch w.OffOn {
	case "":
	case w.filler.records.Self():
		err = w.filler.snapshotOff(ctx, r, w.VM, w.Number, w.Epoch)
		w.Failed = err != nil && ctx.Err() == nil
	default:
		err = api.Refuse("the daemon on %s stopped before it had finished the snapshot: try again once it is back", w.OffOn)
	}
	if err != nil {
		return err
	}
	at, err := w.filler.awaitSnapshot(ctx, r, w.VM, snapshot.Name(w.Number), &w.Taker)
	w.Failed = at.State == client.SnapshotFailed
	if err == nil {
		r.SetResult(at)
	}
	return err
}

func (w *snapshotting) Undo(ctx context.Context, _ *tasks.Run) error {
	if w.Failed {
		return nil // it stays in the list, with its reason
	}
	return w.filler.catalog.DropByName(ctx, w.VM, snapshot.Name(w.Number))
}
