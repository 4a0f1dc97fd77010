// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"

	"tandem/internal/core/history"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// The blocks of a region are fetched together when a replay needs one of them. One that goes through a disk in order gets up to maxAhead more.
const (
	regionBlocks = 16
	regionSize   = regionBlocks * history.BlockSize
	maxAhead     = 8
)

// baseDisk is the file of a disk, which gets the content of the base as far as the replay needs it.
type baseDisk struct {
	slot     event.DeviceID
	image    archive.Image
	size     uint64 // at the moment, once a replay has found that
	file     *os.File
	similar  []io.ReaderAt
	fetched  []uint64 // a bit for each region
	newer    overwritten
	complete bool
	written  int // blocks
}

// flushEvery is how many blocks are written between two flushes. One large flush would stall etcd and the guests on the same drive.
const flushEvery = 256

func (j *Job) openDisks() error {
	j.disks = nil
	for slot := range event.DeviceID(event.MaxSlots) {
		img, has := j.Moment.Base.Images[archive.DiskImage(slot)]
		if !has {
			continue
		}
		file, err := os.OpenFile(snapshot.UnpackedDisk(j.Dir, int(slot)), os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		d := &baseDisk{slot: slot, image: img, size: img.Size, file: file, newer: overwritten{}, fetched: make([]uint64, img.Blocks()/regionBlocks/64+1)}
		if j.disks = append(j.disks, d); j.Similar[slot] != nil {
			d.similar = []io.ReaderAt{snapshot.Bytes{Source: j.Similar[slot]}}
		}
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
	return d.newer.writeAround(data, block*history.BlockSize, d.file.WriteAt)
}

// keep is write for a file that will have to be durable.
func (d *baseDisk) keep(block uint64, data []byte) error {
	err := d.write(block, data)
	if d.written++; err == nil && d.written%flushEvery == 0 {
		err = d.file.Sync()
	}
	return err
}

// serve answers the needs of a replay until it ends.
func (j *Job) serve(ctx context.Context, replay io.ReadWriter, goal Goal) error {
	for {
		var n need
		if binary.Read(replay, binary.LittleEndian, &n) != nil {
			return nil
		}
		answer, err := []byte{0}, error(nil)
		if n.Use == fetches {
			answer, err = j.fetch(ctx, n)
		} else {
			err = j.meet(ctx, n, goal)
		}
		if err != nil {
			return err
		}
		_, _ = replay.Write(answer) // if it has ended, the next read shows that
	}
}

func (j *Job) meet(ctx context.Context, n need, goal Goal) error {
	i := slices.IndexFunc(j.disks, func(d *baseDisk) bool { return d.slot == n.Slot })
	switch {
	case n.Use == leavesLog && j.replayed != nil:
		return j.replayed()
	case i < 0:
		return fmt.Errorf("the replay asks for slot %d, which has no disk", n.Slot)
	case n.Use != reads:
		j.changed.Add(history.ExtentOf(n.Slot, n.Offset, n.Length))
	}
	d := j.disks[i]
	switch {
	case n.Use == writes && (goal != ForSnapshot || j.partial) && d.newer.add(n.Offset, n.Length): // a patch needs whole blocks
		return snapshot.CheckRoom(d.file.Name(), n.Length, snapshot.SmallReserve)
	case j.live != nil:
		return d.copyFrom(j.live[d.slot], d.lacking(n))
	}
	return j.Reader().ReadBeside(ctx, d.image, d.lacking(n), d.similar, d.write)
}

func (d *baseDisk) copyFrom(from snapshot.Source, list []history.Extent) error {
	if from == nil || from.Size() != d.image.Size {
		return fmt.Errorf("slot %d has another disk now", d.slot)
	}
	for _, e := range history.OfSlot(list, d.slot, d.image.Size) {
		b := make([]byte, min(e.End*history.BlockSize, d.image.Size)-e.First*history.BlockSize)
		if err := cmp.Or(from.ReadAt(b, e.First*history.BlockSize), d.write(e.First, b)); err != nil {
			return err
		}
	}
	return nil
}

func (d *baseDisk) has(region uint64) bool {
	return d.complete || d.fetched[region/64]>>(region%64)&1 != 0
}

// lacking returns the blocks to fetch for a need, and notes them as fetched.
func (d *baseDisk) lacking(n need) (list []history.Extent) {
	for region, ahead := n.Offset/regionSize, uint64(0); region*regionSize < min(n.Offset+n.Length+ahead*regionSize, d.image.Size); region++ {
		if d.has(region) {
			continue
		}
		for len(list) == 0 && d.similar == nil && ahead < min(region, maxAhead) && d.has(region-ahead-1) {
			ahead++
		}
		if erased := n.Use == erases && n.Offset <= region*regionSize && n.Offset+n.Length >= (region+1)*regionSize; !erased {
			list = append(list, history.ExtentOf(d.slot, region*regionSize, regionSize))
		}
		d.fetched[region/64] |= 1 << (region % 64)
	}
	return list
}
