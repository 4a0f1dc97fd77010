// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"context"
	"fmt"
	"slices"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
	"tandem/internal/services/filedisk"
)

// A sector that the primary can't read keeps the content that the base before has, which is right unless the guest has
// written it since. The base lists its block, so that the next base tries again, whichever daemon takes it.

// maxUnreadable bounds what a replica may report for one base.
const maxUnreadable = 1 << 16

// sector is the place of one.
type sector struct {
	slot   event.DeviceID
	offset uint64
}

// noteUnreadable takes a sector that the next blocks of its disk lack.
func (a *attempt) noteUnreadable(m history.Message) error {
	if m.Slot >= event.MaxSlots || m.At%filedisk.SectorSize != 0 || m.At >= history.MaxBlocks*history.BlockSize || len(a.unreadable)+len(a.missing) >= maxUnreadable {
		return fmt.Errorf("the primary reports too many unreadable sectors, or an invalid one at byte %d of slot %d", m.At, m.Slot)
	}
	a.missing = append(a.missing, sector{m.Slot, m.At})
	return nil
}

// fillIn completes blocks of which sectors are missing.
func (a *attempt) fillIn(ctx context.Context, m history.Message) error {
	end := m.At + uint64(len(m.Data))
	a.unreadable = slices.DeleteFunc(a.unreadable, func(s sector) bool { return s.slot == m.Slot && m.At <= s.offset && s.offset < end })
	missing := slices.DeleteFunc(a.missing, func(s sector) bool { return s.slot != m.Slot || s.offset < m.At || s.offset+filedisk.SectorSize > end })
	a.unreadable, a.missing = append(a.unreadable, missing...), nil
	if len(missing) == 0 || a.bases.parent == nil {
		return nil
	}
	image, has := a.bases.parent.Images[archive.DiskImage(m.Slot)]
	if !has {
		return nil
	}
	blocks := history.ExtentOf(m.Slot, m.At, uint64(len(m.Data)))
	return a.History.NewReader().Read(ctx, image, blocks.First, blocks.End, func(block uint64, data []byte) error {
		for _, s := range missing {
			if within := s.offset % history.BlockSize; s.offset/history.BlockSize == block && within < uint64(len(data)) {
				copy(m.Data[s.offset-m.At:][:filedisk.SectorSize], data[within:])
			}
		}
		return nil
	})
}

func (a *attempt) unreadBlocks() []history.Extent {
	var blocks history.Extents
	for _, s := range a.unreadable {
		blocks.Add(history.ExtentOf(s.slot, s.offset, filedisk.SectorSize))
	}
	return blocks.List()
}

// tellUnreadable tells the operator if there are more such sectors than before.
func (a *attempt) tellUnreadable() {
	if len(a.unreadable) > a.toldUnreadable {
		first := a.unreadable[0]
		a.VM.Notice(fmt.Errorf("the archive continues, but %d of the VM's sectors can't be read, the first at byte %d of disk %d: "+
			"the archive keeps their earlier content, or zeros if it had none; check the drive, and run 'tandem disk verify'", len(a.unreadable), first.offset, first.slot))
	}
	a.toldUnreadable = len(a.unreadable)
}
