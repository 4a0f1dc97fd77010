// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"context"
	"time"

	"tandem/client"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/specs"
	"tandem/internal/core/replica/report"
	"tandem/internal/host/control"
	"tandem/internal/host/site"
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
	_, err := ex.records.Edit(ctx, vm, func(v *client.VM) {
		s := &v.Spec
		if m.Slot < len(s.Disks) && s.Disks[m.Slot].Address() != m.To {
			v.NoteDiskChange(client.DiskChange{At: time.Now().UTC(), Slot: m.Slot, Old: s.Disks[m.Slot].Address(), New: m.To})
		}
		switch {
		case m.Slot >= len(s.Disks):
		case site.IsReplicated(m.To) || site.IsReplicated(s.Disks[m.Slot].Address()): // the old options are those of another kind of disk
			specs.PutDisk(s, m.Slot, client.Disk(m.To), m.Size)
		default:
			s.Disks[m.Slot] = s.Disks[m.Slot].At(m.To)
		}
	})
	if err != nil {
		return err
	}
	return c.SettleDisk(m.Slot)
}
