// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// A base reads only what is known to have changed, so a block that is wrong once would stay wrong. A comparison finds such blocks:
// the primary reads all its data, and the sums are compared with those of the newest base. It advances in steps while no base is
// due. The next base reads the blocks that differ, and a last one records that the comparison is finished.

// stepBlocks is how much data a step reads. With the pause of keepBases, that is at most 64 MiB a second.
const stepBlocks = 256

// comparison is what a Writer keeps between the steps.
type comparison struct {
	asked, finished history.Millis // the Policy.Compare of the one that is under way, if any, and of the last one
	reader          *archive.Reader
	slot            event.DeviceID
	next            uint64           // the first block that was not compared
	data            []history.Extent // of that disk, from there on
	differ          history.Extents  // from the newest base, mostly because the guest has written them
}

// keepComparing makes a step, if a comparison is under way or asked for.
func (w *Writer) keepComparing(ctx context.Context, asked history.Millis) error {
	c := &w.comparison
	if c.asked == 0 {
		if asked == 0 || asked == c.finished {
			return nil
		}
		*c = comparison{asked: asked, finished: c.finished, reader: w.History.NewReader()}
	}
	for ; c.slot < event.MaxSlots; c.slot, c.next = c.slot+1, 0 {
		if size := w.base.DiskSize(int(c.slot)); c.next*history.BlockSize < size {
			return w.compareStep(ctx, size)
		}
	}
	*c = comparison{finished: c.asked, differ: c.differ}
	return nil
}

func (w *Writer) compareStep(ctx context.Context, size uint64) error {
	c := &w.comparison
	if c.next == 0 {
		var found history.Extents
		if err := w.VM.Data(ctx, c.slot, func(start, end uint64) { found.Add(history.ExtentOf(c.slot, start, end-start)) }); err != nil {
			return fmt.Errorf("find the holes of the disk in slot %d: %w", c.slot, err)
		}
		c.data = found.List()
	}
	part, data := c.nextPart(history.ExtentOf(c.slot, 0, size).End)
	disk := &primaryDisk{attempt: w.newAttempt(), ctx: ctx, slot: c.slot}
	defer disk.end()
	differ, err := c.reader.ScanPart(ctx, w.base, part, io.NewSectionReader(disk, 0, int64(size)), data, func() {})
	if err = cmp.Or(err, disk.err); err != nil {
		return fmt.Errorf("compare the archive with the disk in slot %d: %w", c.slot, err)
	}
	c.differ.Add(differ...)
	c.next, c.data = part.End, history.Without(c.data, []history.Extent{part})
	return nil
}

// nextPart returns the part of a disk with so many blocks that the next step compares, and the data in it.
func (c *comparison) nextPart(blocks uint64) (part history.Extent, data []history.Extent) {
	part = history.Extent{Slot: c.slot, First: c.next, End: blocks}
	left := uint64(stepBlocks)
	for _, e := range c.data {
		if e.End = min(e.End, e.First+left, blocks); e.First >= e.End {
			break
		}
		if data, left = append(data, e), left-(e.End-e.First); left == 0 {
			part.End = e.End
		}
	}
	return part, data
}

// primaryDisk has the primary read single blocks of a disk, and keeps the first error.
type primaryDisk struct {
	*attempt
	ctx  context.Context
	slot event.DeviceID
	last history.Message // of the kind Blocks
	err  error
}

func (d *primaryDisk) ReadAt(b []byte, offset int64) (int, error) {
	at := uint64(offset)
	if d.err == nil && at-d.last.At >= uint64(len(d.last.Data)) {
		d.err = d.fetch(history.ExtentOf(d.slot, at, history.MaxRead*history.BlockSize))
	}
	if d.err != nil || at-d.last.At >= uint64(len(d.last.Data)) {
		return 0, cmp.Or(d.err, io.EOF)
	}
	return copy(b, d.last.Data[at-d.last.At:]), nil
}

func (d *primaryDisk) fetch(e history.Extent) error {
	err := d.conn.Send(history.Message{Kind: history.Read, Base: d.number, Data: history.EncodeExtents([]history.Extent{e})})
	for d.last = (history.Message{}); err == nil && d.last.Kind != history.Blocks; {
		d.last, err = d.next(d.ctx)
	}
	if err != nil {
		return err
	}
	if d.last.Slot != e.Slot || d.last.At != e.First*history.BlockSize {
		return fmt.Errorf("the primary sent blocks at byte %d of slot %d", d.last.At, d.last.Slot)
	}
	return d.fillIn(d.ctx, d.last)
}

// tellCorrected reports the differences that no write explains. It comes with a new base, because the log lags behind a comparison.
func (a *attempt) tellCorrected() {
	a.mu.Lock()
	wrong := history.Without(a.comparison.differ.Take(), a.log.changed.List())
	a.mu.Unlock()
	if len(wrong) > 0 && a.blind <= a.base.Seq {
		a.VM.Notice(fmt.Errorf("the archive differed from the disks in %d KiB that the guest had not written, the first at byte %d of disk %d: "+
			"the newest base has what the disks hold, and earlier moments stay as they are; check the drives",
			history.Count(wrong)*history.BlockSize>>10, wrong[0].First*history.BlockSize, wrong[0].Slot))
	}
}
