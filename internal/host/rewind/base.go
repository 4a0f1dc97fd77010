// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tandem/internal/core/history"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
	"tandem/internal/services/filedisk"
)

// regionBlocks is how many blocks are fetched together when a replay needs one of them.
const regionBlocks = 16

// baseDisk is the file of a disk, which gets the content of the base as far as the replay needs it.
type baseDisk struct {
	slot     event.DeviceID
	image    archive.Image
	file     *os.File
	fetched  []uint64 // a bit for each region
	complete bool
	written  int // blocks
}

// flushEvery is how many blocks are written between two flushes. One large flush would stall etcd and the guests on the same drive.
const flushEvery = 256

func (j *Job) openDisks() error {
	for slot := range event.DeviceID(event.MaxSlots) {
		img, has := j.Moment.Base.Images[archive.DiskImage(slot)]
		if !has {
			continue
		}
		file, err := os.OpenFile(snapshot.UnpackedDisk(j.Dir, int(slot)), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		j.disks = append(j.disks, &baseDisk{slot: slot, image: img, file: file, fetched: make([]uint64, img.Blocks()/regionBlocks/64+1)})
	}
	return nil
}

func (j *Job) closeDisks() {
	for _, d := range j.disks {
		d.file.Close()
	}
}

// write puts a block into the file, if that leaves room for others.
func (d *baseDisk) write(block uint64, data []byte) error {
	if err := snapshot.CheckRoom(d.file.Name(), history.BlockSize, snapshot.SmallReserve); err != nil {
		return err
	}
	_, err := d.file.WriteAt(data, int64(block*history.BlockSize))
	if d.written++; err == nil && d.complete && d.written%flushEvery == 0 {
		err = d.file.Sync()
	}
	return err
}

// serve answers the needs of a replay until it ends.
func (j *Job) serve(ctx context.Context, replay io.ReadWriter) error {
	r := j.History.NewReader()
	for {
		var n need
		if binary.Read(replay, binary.LittleEndian, &n) != nil {
			return nil
		}
		i := slices.IndexFunc(j.disks, func(d *baseDisk) bool { return d.slot == n.Slot })
		if i < 0 {
			return fmt.Errorf("the replay asks for slot %d, which has no disk", n.Slot)
		}
		if err := j.disks[i].provide(ctx, r, n); err != nil {
			return err
		}
		_, _ = replay.Write([]byte{0}) // if it has ended, the next read shows that
	}
}

func (d *baseDisk) provide(ctx context.Context, r *archive.Reader, n need) error {
	const size = regionBlocks * history.BlockSize
	for region := n.Offset / size; !d.complete && region*size < min(n.Offset+n.Length, d.image.Size); region++ {
		word, bit := &d.fetched[region/64], uint64(1)<<(region%64)
		if erased := n.Erased && n.Offset <= region*size && n.Offset+n.Length >= (region+1)*size; *word&bit == 0 && !erased {
			if err := r.Read(ctx, d.image, region*regionBlocks, (region+1)*regionBlocks, d.write); err != nil {
				return err
			}
		}
		*word |= bit
	}
	return nil
}

// readImages calls each for the blocks of the base's disks and files, and reports the progress. fits may refuse their size.
func (j *Job) readImages(ctx context.Context, fits func(bytes uint64) error, each func(image string, block uint64, data []byte) error) error {
	r, images := j.History.NewReader(), maps.Clone(j.Moment.Base.Images)
	for _, fed := range []string{archive.HeadImage, archive.MemoryImage, archive.StateImage, archive.LogImage} {
		delete(images, fed)
	}
	var done, total uint64
	for _, img := range images {
		data, err := r.Data(ctx, img)
		if err != nil {
			return err
		}
		total += data
	}
	if err := fits(total); err != nil {
		return err
	}
	for name, img := range images {
		err := r.ReadBeside(ctx, img, j.Similar[name], func(block uint64, data []byte) error {
			done += uint64(len(data))
			j.Progress(done, total)
			return each(name, block, data)
		})
		if err != nil {
			return err
		}
	}
	j.Progress(total, total)
	return nil
}

func (j *Job) readAll(ctx context.Context) error {
	return j.readImages(ctx, func(uint64) error { return nil }, func(string, uint64, []byte) error { return nil })
}

// download gives the disks all of their base, and writes the files that the VM boots.
func (j *Job) download(ctx context.Context) error {
	files := map[string]*baseDisk{}
	for _, d := range j.disks {
		files[archive.DiskImage(d.slot)], d.complete = d, true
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
		files[name] = &baseDisk{file: file}
	}
	fits := func(bytes uint64) error { return snapshot.CheckRoom(j.Dir, bytes, snapshot.SmallReserve) }
	return j.readImages(ctx, fits, func(image string, block uint64, data []byte) error {
		if d := files[image]; d != nil {
			return d.write(block, data)
		}
		return nil
	})
}

// Snapshot leaves a snapshot and the VM's boot files in Dir, as snapshot.Import.Unpack does. The Header lacks its names.
func (j *Job) Snapshot(ctx context.Context) (snapshot.Header, Result, error) {
	r, err := j.do(ctx, Task{Goal: ForSnapshot}, j.Moment.Time, j.download)
	if err != nil {
		return snapshot.Header{}, r, err
	}
	sizes := map[int]uint64{}
	for _, d := range j.disks {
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
		return snapshot.Header{}, r, err
	}
	h, err := snapshot.Unpacked(j.Dir, j.OutputFile(), sizes)
	return h, r, err
}

func finishDisk(path string, size uint64) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(file.Truncate(int64(size)), file.Sync(), file.Close(), filedisk.KeepRaw(path))
}
