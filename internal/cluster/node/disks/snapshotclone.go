// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"time"

	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// CloneRunning is like Begin, for the clone of a running VM. It takes a temporary snapshot, so that all disks are from one moment.
// The snapshot's mark keeps hosts from copying the snapshot, and has them remove it when the clone has succeeded or failed.
func (fl *Filler) CloneRunning(ctx context.Context, v, old registry.VM, f Job, enter func(context.Context) error) error {
	number := uint64(time.Now().UnixMilli())
	f.Snapshot, f.Drop = snapshot.Name(number), true
	w := &Fill{filler: fl, VM: v, Job: f, Live: true}
	return w.begin(ctx, enter, func(ctx context.Context, r *tasks.Run) error {
		c, s, err := fl.records.Load(ctx)
		if err != nil {
			return err
		}
		need, size := fl.snapshotNeed(ctx, s, old), uint64(0)
		need.Stores = map[string]uint64{}
		for _, slot := range f.Slots {
			size += v.Spec.Disks[slot].Size
			if v.Spec.Disks[slot].IsReplicated() {
				need.Disks += fl.dataOn(ctx, s, old, slot)
			} else if disk := v.Spec.Disks[slot]; disk.InStore() {
				need.Stores[disk.Address()] = fl.dataOn(ctx, s, old, slot)
			}
		}
		if err := w.claim(ctx, r, s, size, need); err != nil {
			return err
		}
		if err := c.SaveSnapshotMark(ctx, registry.SnapshotMark{VM: old.Name, Snapshot: f.Snapshot, Clone: v.Name, CloneMade: v.Made}); err != nil {
			return err
		}
		return fl.orderSnapshot(ctx, s, old, number, &w.Taker)
	})
}

func (w *Fill) awaitSnapshot(ctx context.Context, r *tasks.Run) error {
	if err := w.publish(ctx); err != nil {
		return err
	}
	at, err := w.filler.awaitSnapshot(ctx, r, w.Job.Of, w.Job.Snapshot, &w.Taker)
	if err != nil {
		return err
	}
	return w.Prepare(ctx, r, at.Host)
}
