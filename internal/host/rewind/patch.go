// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"tandem/internal/base/atomicfile"
	"tandem/internal/core/history"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// A patch is a moment's content of only those blocks in which a VM's disks may differ from it. It lies in a Job's directory, as a sparse
// file for each disk and a list of the blocks, and outlasts a crash.

func patchList(dir string) string { return filepath.Join(dir, "blocks") }

// PatchedBlocks returns the list of the patch in a directory.
func PatchedBlocks(dir string) ([]history.Extent, error) {
	b, err := os.ReadFile(patchList(dir))
	if err != nil {
		return nil, err
	}
	list := make([]history.Extent, len(b)/binary.Size(history.Extent{}))
	return list, binary.Read(bytes.NewReader(b), binary.LittleEndian, list)
}

func (j *Job) savePatch(lists ...[]history.Extent) error {
	var all history.Extents
	all.Add(slices.Concat(lists...)...)
	b, _ := binary.Append(nil, binary.LittleEndian, all.List()) // they have a fixed size
	return atomicfile.Write(patchList(j.Dir), 0o600, b)
}

// Patch is Snapshot for disks that equal the base outside of some blocks. It leaves a patch, and the snapshot has no disks.
func (j *Job) Patch(ctx context.Context, differ []history.Extent) (snapshot.Header, Result, error) {
	r, err := j.do(ctx, Task{Goal: ForSnapshot}, j.Moment.Time, func(ctx context.Context) error {
		if err := j.fetchBlocks(ctx, differ); err != nil {
			return err
		}
		for _, d := range j.disks {
			d.similar = slices.Insert(d.similar, 0, io.ReaderAt(d.file))
		}
		return j.download(ctx, nil)
	})
	if err != nil {
		return snapshot.Header{}, r, err
	}
	for _, d := range j.disks {
		if path := d.file.Name(); r.Disks[d.slot] == 0 { // it was detached after the base
			err = errors.Join(err, os.Remove(path))
		} else {
			err = errors.Join(err, finishDisk(path, r.Disks[d.slot]))
		}
	}
	h, unfinished := j.finishSnapshot(ctx, r, nil)
	return h, r, cmp.Or(err, unfinished, j.savePatch(differ, j.changed.List()))
}

// Extend adds blocks to a patch, because the VM has written them meanwhile. It returns how many were new.
func (j *Job) Extend(ctx context.Context, more []history.Extent) (blocks uint64, err error) {
	have, err := PatchedBlocks(j.Dir)
	if more = history.Without(more, have); err != nil || len(more) == 0 {
		return 0, err
	}
	defer j.closeDisks()
	if err = j.openDisks(); err == nil {
		err = j.fetchBlocks(ctx, more)
	}
	for _, d := range j.disks {
		err = cmp.Or(err, d.file.Sync())
	}
	if err != nil {
		return 0, err
	}
	return history.Count(more), j.savePatch(have, more)
}

// DataIn returns how many bytes the base has in some blocks.
func (j *Job) DataIn(ctx context.Context, list []history.Extent) (total uint64, err error) {
	for slot := range event.DeviceID(event.MaxSlots) {
		img := j.Moment.Base.Images[archive.DiskImage(slot)]
		data, err := j.Reader().DataIn(ctx, img, history.OfSlot(list, slot, img.Size))
		if err != nil {
			return 0, err
		}
		total += data
	}
	return total, nil
}

func (j *Job) fetchBlocks(ctx context.Context, list []history.Extent) error {
	var done uint64
	total, err := j.DataIn(ctx, list)
	for i := 0; i < len(j.disks) && err == nil; i++ {
		d := j.disks[i]
		err = j.Reader().ReadBeside(ctx, d.image, history.OfSlot(list, d.slot, d.image.Size), d.similar, func(block uint64, data []byte) error {
			done += uint64(len(data))
			j.Progress(done, total)
			return d.keep(block, data)
		})
	}
	return err
}
