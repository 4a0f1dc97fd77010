// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"context"
	"time"

	"tandem/client"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/replica/report"
	"tandem/internal/host/control"
	"tandem/internal/host/volume"
)

// FinishDiskMoves completes the moves of disks that the primaries on this host have copied.
func (ex *Executor) FinishDiskMoves(ctx context.Context) {
	ex.table.mu.Lock()
	defer ex.table.mu.Unlock()
	for vm, p := range ex.table.procs {
		m := p.status.DiskMove
		if !p.alive || p.status.Role != observe.RolePrimary || m == nil || report.MovePhase(m.Phase) != report.BothDisks || p.settling {
			continue
		}
		p.settling = true
		ex.local.Go(func() {
			err := ex.finishDiskMove(ctx, vm, p.client, m)
			if err != nil {
				ex.local.Log.Warn("a disk has been copied, but both the old and the new disk are still in use", "vm", vm, "disk", m.To, "err", err)
			}
			ex.table.mu.Lock()
			p.settling = false
			ex.table.mu.Unlock()
		})
	}
}

func (ex *Executor) finishDiskMove(ctx context.Context, vm string, c *control.Client, m *client.DiskMove) error {
	_, err := ex.records.Edit(ctx, vm, func(v *registry.VM) {
		old, moved := v.Spec.Disk(m.Slot), volume.Parse(m.To)
		if m.Slot >= len(v.Spec.Disks) || old.Address() == m.To {
			return
		}
		v.NoteDiskChange(client.DiskChange{At: time.Now().UTC(), Slot: m.Slot, Old: old.Address(), New: m.To})
		if moved.IsReplicated() || old.IsReplicated() { // the old options are those of another kind of disk
			v.Spec.PutDisk(m.Slot, moved, m.Size)
		} else {
			v.Spec.PutDisk(m.Slot, old.At(moved.Volume()), old.Size)
		}
	})
	if err != nil {
		return err
	}
	return c.SettleDisk(m.Slot)
}
