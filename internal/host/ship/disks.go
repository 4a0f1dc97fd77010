// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

const (
	// readsAhead is how many reads the primary has in flight for a base.
	readsAhead = 4
	// longExtent is how many blocks make it worthwhile to look for the holes of a disk instead of reading them.
	longExtent = 1024
)

// copyDisks puts the present content of some blocks into the stage, or into the base.
func (a *attempt) copyDisks(ctx context.Context, todo []history.Extent) error {
	for slot := range event.DeviceID(event.MaxSlots) {
		list := slices.DeleteFunc(slices.Clone(todo), func(e history.Extent) bool { return e.Slot != slot })
		var err error
		if slices.ContainsFunc(list, func(e history.Extent) bool { return e.End-e.First >= longExtent }) {
			list, err = a.skipHoles(ctx, slot, list)
		}
		if err == nil {
			err = a.readBlocks(ctx, list)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// skipHoles makes those of some blocks zeros that are holes of their disk, and returns the others. A hole that is filled
// meanwhile is in the next round.
func (a *attempt) skipHoles(ctx context.Context, slot event.DeviceID, list []history.Extent) (left []history.Extent, err error) {
	var found history.Extents
	if err := a.VM.Data(ctx, slot, func(start, end uint64) { found.Add(history.ExtentOf(slot, start, end-start)) }); err != nil {
		return nil, fmt.Errorf("find the holes of the disk in slot %d: %w", slot, err)
	}
	data := found.List()
	var holes []archive.Change
	for _, e := range list {
		for e.First < e.End {
			for len(data) > 0 && data[0].End <= e.First {
				data = data[1:]
			}
			end := e.End
			if len(data) > 0 && data[0].First <= e.First {
				end = min(end, data[0].End)
				left = append(left, history.Extent{Slot: slot, First: e.First, End: end})
			} else {
				if len(data) > 0 {
					end = min(end, data[0].First)
				}
				holes = append(holes, archive.Change{First: e.First, End: end})
			}
			e.First = end
		}
	}
	return left, a.erase(ctx, slot, holes)
}

// erase makes blocks zeros, after all that is in the stage.
func (a *attempt) erase(ctx context.Context, slot event.DeviceID, holes []archive.Change) error {
	image := archive.DiskImage(slot)
	if len(holes) == 0 || !a.builder.Has(image) && !a.stage.has(image) {
		return nil
	}
	if err := a.stage.flush(ctx, a.builder); err != nil {
		return err
	}
	return a.builder.Apply(ctx, image, holes)
}

// readBlocks has the primary read blocks of one disk, up to its end.
func (a *attempt) readBlocks(ctx context.Context, list []history.Extent) error {
	var beyond []archive.Change
	var slot event.DeviceID
	for asked := 0; asked > 0 || len(list) > 0; {
		if len(list) > 0 && asked < readsAhead && (asked == 0 || !a.stage.isFull()) {
			e := list[0]
			if e.End = min(e.End, e.First+history.MaxRead); e.End == list[0].End {
				list = list[1:]
			} else {
				list[0].First = e.End
			}
			if err := errors.Join(a.makeRoom(ctx), a.conn.Send(history.Message{Kind: history.Read, Base: a.number, Data: history.EncodeExtents([]history.Extent{e})})); err != nil {
				return err
			}
			asked++
			continue
		}
		m, err := a.next(ctx)
		if err == nil && m.Kind == history.Blocks {
			asked, err = asked-1, a.stageBlocks(ctx, m)
		}
		if err != nil {
			return err
		}
		if m.Kind == history.Blocks && len(m.Data) == 0 && beyond == nil { // these answers come in order
			list, slot, beyond = nil, m.Slot, []archive.Change{{First: m.At / history.BlockSize, End: history.MaxBlocks}}
		}
	}
	return a.erase(ctx, slot, beyond)
}

// makeRoom uploads a stage that is full, so that another Writer could continue from there.
func (a *attempt) makeRoom(ctx context.Context) error {
	if !a.stage.isFull() {
		return nil
	}
	if err := a.stage.flush(ctx, a.builder); err != nil {
		return err
	}
	partial, err := a.builder.Checkpoint(ctx, archive.Now())
	if err == nil {
		a.bases.parent = partial
	}
	return err
}

func (a *attempt) stageBlocks(ctx context.Context, m history.Message) error {
	if m.Slot >= event.MaxSlots || m.At%history.BlockSize != 0 || m.At >= history.MaxBlocks*history.BlockSize {
		return fmt.Errorf("the primary sent blocks at byte %d of slot %d", m.At, m.Slot)
	}
	if err := a.fillIn(ctx, m); err != nil {
		return err
	}
	block := m.At / history.BlockSize
	for data := range slices.Chunk(m.Data, history.BlockSize) {
		if err := a.stage.add(archive.DiskImage(m.Slot), block, data); err != nil {
			return err
		}
		block++
	}
	return nil
}
