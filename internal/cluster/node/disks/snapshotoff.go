// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"slices"

	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
)

// A VM that is off has no replica to take its snapshot, so a host that can read its disks copies them.

// snapshotOff takes the snapshot of a VM that is off, unless an earlier attempt has completed it.
func (fl *Filler) snapshotOff(ctx context.Context, r *tasks.Run, vm string, number, epoch uint64) error {
	dir, name := fl.local.SnapshotsOf(vm), snapshot.Name(number)
	_, s, v, err := fl.records.LoadVM(ctx, vm)
	err = cmp.Or(err, fl.local.MakeSnapshotDir(vm))
	if err != nil || slices.Contains(snapshot.Names(dir), name) {
		return err
	}
	_ = snapshot.Delete(dir, name) // If files of an earlier attempt remain, KeepDisks reports that.
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	fl.local.Go(func() { local.Every(ctx, local.Tick, func() { r.Progress(snapshot.ProgressOf(dir, name)) }) })
	return fl.keepDisks(ctx, s, v, number, epoch)
}

func (fl *Filler) keepDisks(ctx context.Context, s *registry.Snapshot, v registry.VM, number, epoch uint64) error {
	var slots []event.DeviceID
	disks := Job{Of: v.Name}
	for i, disk := range v.Spec.Disks {
		if !disk.IsEmpty() && !stores.ReadOnlyDisk(ctx, disk) {
			slots, disks.Slots = append(slots, event.DeviceID(i)), append(disks.Slots, i)
		}
	}
	versions, err := fl.versionsOf(ctx, s, disks)
	if err != nil {
		return err
	}
	flash, err := fl.records.StoredFlash(ctx, v.Name)
	if err != nil {
		return err
	}
	if flash != nil {
		slots = append(slots, snapshot.VariablesSlot)
	}
	open := func(slot event.DeviceID) (snapshot.Source, error) {
		if slot == snapshot.VariablesSlot {
			return snapshot.FlashSource(flash), nil
		}
		return fl.source(ctx, s, disks, int(slot))
	}
	return snapshot.KeepDisks(ctx, fl.local.SnapshotsOf(v.Name), number, slots, open, func() error {
		return cmp.Or(fl.checkStillOff(ctx, v.Name, epoch), fl.checkVersions(ctx, s, disks, versions))
	})
}
