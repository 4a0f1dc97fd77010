// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tandem/internal/host/snapshot"
	"tandem/internal/services/archive"
	"tandem/internal/services/filedisk"
)

// readImages calls each for all blocks of some disks or files, and reports the progress. fits may refuse their size.
func (j *Job) readImages(ctx context.Context, list []*baseDisk, fits func(bytes uint64) error, each func(d *baseDisk, block uint64, data []byte) error) error {
	var done, total uint64
	for _, d := range list {
		data, err := j.Reader().Data(ctx, d.image)
		if err != nil {
			return err
		}
		total += data
	}
	if err := fits(total); err != nil {
		return err
	}
	for _, d := range list {
		err := j.Reader().ReadBeside(ctx, d.image, d.image.Whole(), d.similar, func(block uint64, data []byte) error {
			done += uint64(len(data))
			j.Progress(done, total)
			return each(d, block, data)
		})
		if err != nil {
			return err
		}
	}
	j.Progress(total, total)
	return nil
}

// readAll reads the images that a replay is not fed.
func (j *Job) readAll(ctx context.Context) error {
	var list []*baseDisk
	for name, img := range j.Moment.Base.Images {
		if !slices.Contains([]string{archive.HeadImage, archive.MemoryImage, archive.StateImage, archive.LogImage}, name) {
			list = append(list, &baseDisk{image: img})
		}
	}
	return j.readImages(ctx, list, func(uint64) error { return nil }, func(*baseDisk, uint64, []byte) error { return nil })
}

// download gives some disks all of their base, and writes the files that the VM boots.
func (j *Job) download(ctx context.Context, disks []*baseDisk) error {
	var files []*baseDisk
	for _, d := range disks {
		files, d.complete = append(files, d), true
	}
	for name, img := range j.Moment.Base.Images {
		sum, is := strings.CutPrefix(name, archive.FilePrefix)
		if !is || filepath.Base(sum) != sum {
			continue
		}
		file, err := os.OpenFile(filepath.Join(j.Dir, snapshot.BootPrefix+sum), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		defer file.Close()
		if err := file.Truncate(int64(img.Size)); err != nil {
			return err
		}
		files = append(files, &baseDisk{image: img, file: file})
	}
	fits := func(bytes uint64) error { return snapshot.CheckRoom(j.Dir, bytes, snapshot.SmallReserve) }
	return j.readImages(ctx, files, fits, (*baseDisk).keep)
}

// Snapshot leaves a snapshot and the VM's boot files in Dir, as snapshot.Import.Unpack does. The Header lacks its names.
func (j *Job) Snapshot(ctx context.Context) (snapshot.Header, Result, error) {
	r, err := j.do(ctx, Task{Goal: ForSnapshot}, j.Moment.Time, func(ctx context.Context) error { return j.download(ctx, j.disks) })
	if err != nil {
		return snapshot.Header{}, r, err
	}
	h, err := j.finishSnapshot(ctx, r, j.disks)
	return h, r, err
}

func (j *Job) finishSnapshot(ctx context.Context, r Result, disks []*baseDisk) (h snapshot.Header, err error) {
	sizes := map[int]uint64{}
	for _, d := range disks {
		if size := r.Disks[d.slot]; size > 0 {
			sizes[int(d.slot)] = size
		}
	}
	if len(r.Variables) > 0 {
		sizes[snapshot.VariablesSlot] = uint64(len(r.Variables))
		err = os.WriteFile(snapshot.UnpackedDisk(j.Dir, snapshot.VariablesSlot), r.Variables, 0o600)
	}
	for slot, size := range sizes {
		err = errors.Join(err, finishDisk(snapshot.UnpackedDisk(j.Dir, slot), size))
	}
	if err != nil {
		return h, err
	}
	return snapshot.Unpacked(ctx, j.Dir, j.OutputFile(), sizes)
}

func finishDisk(path string, size uint64) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(file.Truncate(int64(size)), file.Sync(), file.Close(), filedisk.KeepRaw(path))
}
