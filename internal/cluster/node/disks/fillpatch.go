// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"fmt"

	"tandem/client"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/history"
	"tandem/internal/core/world"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
)

// Patch holds only the blocks in which a VM's disks differ from the state that is being restored. They are written in place. The
// write-intent bitmap of a replicated disk records them, so the other servers also resynchronize only these blocks.
type Patch interface {
	// File returns the sparse file with the blocks of the disk in a slot.
	File(slot int) string
	// CatchUp adds the blocks that the running VM has written meanwhile.
	CatchUp(ctx context.Context, r *tasks.Run) error
	// Complete adds the blocks that the VM wrote before it stopped, and returns the extents of the whole patch.
	Complete(ctx context.Context, r *tasks.Run, ended Ended) ([]history.Extent, error)
}

// Ended describes a VM just before a job has taken its epoch.
type Ended struct {
	Records *registry.Snapshot
	Claim   registry.Claim // zero if it is not known
}

// UsePatch makes a restore take its data from a patch on this host. The patch is not saved with the task.
func (w *Fill) UsePatch(p Patch) { w.Job.patch = p }

// OpenLive opens a VM's disk for reading while the guest may be writing to it. For a replicated disk it opens this host's copy.
func (fl *Filler) OpenLive(ctx context.Context, s *registry.Snapshot, v registry.VM, slot int) (snapshot.Source, error) {
	if disk := v.Spec.Disks[slot]; disk.IsReplicated() {
		return snapshot.OpenFile(fl.local.DiskDir(v.Name).Resolve(disk.Address()))
	}
	return fl.source(ctx, s, Job{Of: v.Name}, slot)
}

func (p *fillAttempt) catchUp(ctx context.Context) error {
	if err := p.Job.patch.CatchUp(ctx, p.run); err != nil {
		return err
	}
	_, s, err := p.filler.records.Load(ctx)
	if err == nil {
		_, err = p.filler.canFillHere(s, p.VM, p.Job)
	}
	return err
}

// patchDisks is like overwrite, but writes only the given blocks.
func (p *fillAttempt) patchDisks(ctx context.Context, blocks []history.Extent, shared []world.Disk, woken <-chan struct{}) error {
	if err := p.giveUpOldData(ctx); err != nil {
		return err
	}
	now := client.Progress{Total: history.Count(blocks) * history.BlockSize}
	for _, slot := range p.Job.Slots {
		pour := func(to world.Disk, woken <-chan struct{}) error {
			own := history.OfSlot(blocks, event.DeviceID(slot), to.Size())
			if tracked, is := to.(filedisk.Tracked); is {
				for _, e := range own {
					tracked.Expect(e.First*history.BlockSize, (e.End-e.First)*history.BlockSize)
				}
			}
			return snapshot.PourBlocks(ctx, to, woken, p.sources[slot], own, func(bytes uint64) { now.Done += bytes; p.run.Progress(now) })
		}
		var err error
		if disk := p.VM.Spec.Disks[slot]; disk.IsReplicated() {
			err = p.filler.storage.changeCopy(p.VM.Name, disk.Address(), pour)
		} else {
			err = pour(shared[slot], woken)
		}
		if err != nil {
			return fmt.Errorf("disk %d: %w", slot, err)
		}
	}
	return nil
}

// changeCopy writes to this host's copy of a disk, as a replica would.
func (sg *Storage) changeCopy(vm, address string, change func(world.Disk, <-chan struct{}) error) error {
	woken, wake := wakeChannel()
	var d filedisk.Tracked
	err := sg.local.DiskOwner(vm).WithItsRights(func() (err error) {
		d, err = filedisk.OpenTracked(sg.local.DiskDir(vm).Resolve(address), wake)
		return err
	})
	if err != nil {
		return err
	}
	return sg.finishFile(d.Disk, change(d, woken))
}
