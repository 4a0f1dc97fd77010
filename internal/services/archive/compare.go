// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"cmp"
	"context"
	"io"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
)

// Diff returns the blocks in which the disks of two bases differ. It reads only the parts of their trees that they do not share.
func (r *Reader) Diff(ctx context.Context, a, b *Base) ([]history.Extent, error) {
	var found history.Extents
	for slot := range event.DeviceID(event.MaxSlots) {
		x, y := &children{a.Images[DiskImage(slot)].Root}, &children{b.Images[DiskImage(slot)].Root}
		blocks := (max(a.DiskSize(int(slot)), b.DiskSize(int(slot))) + history.BlockSize - 1) / history.BlockSize
		if err := r.diffNodes(ctx, x, y, topLevel+1, history.Extent{Slot: slot, End: blocks}, &found); err != nil {
			return nil, err
		}
	}
	return found.List(), nil
}

// diffNodes compares two nodes that begin where an extent does, up to its end.
func (r *Reader) diffNodes(ctx context.Context, x, y *children, level int, e history.Extent, found *history.Extents) error {
	var parts []history.Extent
	var refs []Ref
	for i := range x {
		first := e.First + uint64(i)*span(level)
		switch part := (history.Extent{Slot: e.Slot, First: first, End: min(first+span(level), e.End)}); {
		case first >= e.End || x[i].sum == y[i].sum:
		case level == 0:
			found.Add(part)
		default:
			parts, refs = append(parts, part), append(refs, x[i], y[i])
		}
	}
	nodes, err := r.load(ctx, refs)
	for i := 0; i < len(parts) && err == nil; i++ {
		err = r.diffNodes(ctx, nodes[2*i], nodes[2*i+1], level-1, parts[i], found)
	}
	return err
}

// Scan returns the blocks in which a disk differs from the one that a base has in a slot. The disk has only zeros outside of data.
func (r *Reader) Scan(ctx context.Context, base *Base, slot event.DeviceID, disk io.ReaderAt, data []history.Extent, compared func()) ([]history.Extent, error) {
	return r.ScanPart(ctx, base, history.Extent{Slot: slot, End: history.MaxBlocks}, disk, data, compared)
}

// ScanPart is Scan for a part of a disk, which contains data.
func (r *Reader) ScanPart(ctx context.Context, base *Base, part history.Extent, disk io.ReaderAt, data []history.Extent, compared func()) ([]history.Extent, error) {
	var found, seen history.Extents
	slot := part.Slot
	img, b := base.Images[DiskImage(slot)], make([]byte, history.BlockSize)
	note := func(block uint64, equal bool) {
		e := history.Extent{Slot: slot, First: block, End: block + 1}
		if seen.Add(e); !equal {
			found.Add(e)
		}
		compared()
	}
	err := r.walk(ctx, img, part.First, min(part.End, img.Blocks()), visitor{blocks: func(list []placed) error {
		for _, p := range list {
			note(p.first, r.takeFrom([]io.ReaderAt{disk}, p, b) != nil)
		}
		return ctx.Err()
	}})
	for _, e := range history.Without(data, seen.List()) {
		for block := e.First; block < e.End && err == nil; block, err = block+1, ctx.Err() {
			n, _ := disk.ReadAt(b, int64(block*history.BlockSize))
			note(block, n > 0 && bytes.Equal(b[:n], zeros[:n]))
		}
	}
	return found.List(), err
}

// takeFrom reads a block into b from the first disk that has it with the right sum, or returns nil.
func (r *Reader) takeFrom(disks []io.ReaderAt, p placed, b []byte) []byte {
	for _, disk := range disks {
		if n, _ := disk.ReadAt(b, int64(p.first)*int64(len(b))); !bytes.Equal(b[:n], zeros[:n]) && sum(mac(r.sumKey, b[:n])) == p.sum {
			return b[:n]
		}
	}
	return nil
}

// ReadBeside is Read for some extents, which are in order. It takes each block from a similar disk if its sum is right there.
// So those disks may be in use, or damaged.
func (r *Reader) ReadBeside(ctx context.Context, img Image, wanted []history.Extent, similar []io.ReaderAt, each func(block uint64, data []byte) error) error {
	b := make([]byte, min(img.BlockSize, maxBlob))
	return r.walkExtents(ctx, img, wanted, visitor{blocks: func(list []placed) error {
		var differ []placed
		for _, p := range list {
			if data := r.takeFrom(similar, p, b); data == nil {
				differ = append(differ, p)
			} else if err := cmp.Or(ctx.Err(), each(p.first, data[:min(uint64(len(data)), img.Size-p.first*img.BlockSize)])); err != nil {
				return err
			}
		}
		return r.download(ctx, img, differ, each)
	}})
}

// Cursor is a place in the log of a run.
type Cursor struct {
	Time history.Millis `json:"time"`
	Run  Run            `json:"run"`
	Last event.Seq      `json:"last"`
}

// WrittenAfter returns the blocks that the guest has written after a place, as far as the log goes without a gap, and the end of that.
func (h *History) WrittenAfter(ctx context.Context, c Cursor) ([]history.Extent, Cursor, error) {
	log, err := h.Segments(ctx, c.Time, max(Now(), c.Time))
	if err != nil {
		return nil, c, err
	}
	var found history.Extents
	chain := ChainOf(BaseName{Time: c.Time, Run: c.Run, Last: c.Last}, log)
	err = h.ReadLog(ctx, chain.Segments, func(k history.Chunk) (bool, error) { found.Add(k.Written...); return true, nil })
	return found.List(), Cursor{chain.Until, c.Run, chain.Last}, err
}
