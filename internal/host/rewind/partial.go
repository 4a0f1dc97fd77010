// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"cmp"
	"context"
	"errors"

	"tandem/internal/core/history"
	"tandem/internal/host/snapshot"
	"tandem/internal/services/filedisk"
)

// Partial is Snapshot for disks that are to arrive later. The snapshot has no disks. Their files stay in Dir, with only what the
// replay has read and written, and the result describes them by slot. It lacks the name of the base.
func (j *Job) Partial(ctx context.Context) (snapshot.Header, Result, map[int]filedisk.Arrival, error) {
	j.partial = true
	r, err := j.do(ctx, Task{Goal: ForSnapshot}, j.Moment.Time, func(ctx context.Context) error { return j.download(ctx, nil) })
	if err != nil {
		return snapshot.Header{}, r, nil, err
	}
	arrivals := map[int]filedisk.Arrival{}
	for _, d := range j.disks {
		if size := r.Disks[d.slot]; size > 0 { // otherwise it was detached after the base
			err = errors.Join(err, finishDisk(d.file.Name(), size))
			arrivals[int(d.slot)] = d.arrival(history.OfSlot(j.changed.List(), d.slot, size))
		}
	}
	h, unfinished := j.finishSnapshot(ctx, r, nil)
	return h, r, arrivals, cmp.Or(err, unfinished)
}

// arrival describes the file after a replay that has changed some blocks.
func (d *baseDisk) arrival(changed []history.Extent) filedisk.Arrival {
	a := filedisk.Arrival{Size: d.image.Size}
	present := func(start, length uint64) {
		if last := len(a.Present) - 1; last >= 0 && a.Present[last].End == start {
			a.Present[last].End += length
		} else {
			a.Present = append(a.Present, filedisk.Span{Start: start, End: start + length})
		}
	}
	for region := uint64(0); region*regionSize < d.image.Size; region++ {
		if d.has(region) {
			present(region*regionSize, regionSize)
		} else {
			d.newer.each(region, func(offset uint64) { present(offset, sectorSize) })
		}
	}
	for _, e := range changed {
		a.Changed = append(a.Changed, filedisk.Span{Start: e.First * history.BlockSize, End: e.End * history.BlockSize})
	}
	return a
}
