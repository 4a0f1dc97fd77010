// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"tandem/client"
	"tandem/internal/core/history"
	"tandem/internal/image/guestfiles"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// The disks of a moment are the base, under what a replay has written. Reading them stores nothing, so a file may have any size.

// maxFetch bounds the bytes of one need that fetches.
const maxFetch = 4 << 20

// ServeFiles serves the files of the moment on a socket, until its client leaves: see package guestfiles.
func (j *Job) ServeFiles(ctx context.Context, view client.FileView, warnings []string, socket *os.File) error {
	hello := guestfiles.Greeting{Time: archive.TimeOf(j.Moment.Time), Branch: j.Moment.Base.Run.Text(), Warnings: warnings}
	return j.withDisks(ctx, func() (Result, error) {
		j.extra = socket
		return j.replay(ctx, Task{Goal: ForFiles, Disk: view.Disk, Volume: view.Volume, Greeting: hello}, j.Moment.Time)
	})
}

// DiskReader returns up to 4 MiB of a disk.
type DiskReader func(slot event.DeviceID, offset, length uint64) ([]byte, error)

// ReadDisks calls use while the disks of the moment can be read.
func (j *Job) ReadDisks(ctx context.Context, use func(DiskReader) error) error {
	return j.withDisks(ctx, func() (Result, error) {
		return Result{}, use(func(slot event.DeviceID, offset, length uint64) ([]byte, error) {
			return j.fetch(ctx, need{slot, fetches, offset, length})
		})
	})
}

// withDisks calls use once the disks can be fetched. The machine is needed only if the guest has written since the base.
func (j *Job) withDisks(ctx context.Context, use func() (Result, error)) error {
	defer j.closeDisks()
	var r Result
	err := j.openDisks()
	if err == nil {
		err = j.readLog(ctx, j.Moment.Time, j.findWrite)
	}
	if errors.Is(err, errWritten) {
		j.fed = nil
		r, err = j.replayDisks(ctx)
	}
	if err == nil && r.Error == "" {
		r, err = use()
	}
	return j.explain(ctx, r, err)
}

var errWritten = errors.New("the guest has written to a disk")

func (j *Job) findWrite(k history.Chunk) error {
	if len(k.Written) > 0 {
		return errWritten
	}
	j.fed = append(j.fed, fedChunk{k.Last, k.Time})
	return nil
}

func (j *Job) replayDisks(ctx context.Context) (Result, error) {
	r, err := j.replay(ctx, Task{Goal: ForProof}, j.Moment.Time)
	if err != nil {
		return r, err
	}
	for _, d := range j.disks {
		d.size = r.Disks[d.slot]
	}
	return r, os.Remove(j.OutputFile())
}

// fetch returns a range of a disk at the moment.
func (j *Job) fetch(ctx context.Context, n need) ([]byte, error) {
	i := slices.IndexFunc(j.disks, func(d *baseDisk) bool { return d.slot == n.Slot })
	if i < 0 || n.Length > maxFetch || n.Offset > j.disks[i].size {
		return nil, fmt.Errorf("the moment has no %d bytes at byte %d of the disk in slot %d", n.Length, n.Offset, n.Slot)
	}
	d, b := j.disks[i], make([]byte, n.Length)
	if _, err := d.file.ReadAt(b, int64(n.Offset)); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	var lacking []history.Extent
	for block := n.Offset / history.BlockSize; block*history.BlockSize < min(n.Offset+n.Length, d.image.Size); block++ {
		if !d.has(block / regionBlocks) {
			lacking = append(lacking, history.Extent{First: block, End: block + 1})
		}
	}
	place := func(data []byte, at int64) (int, error) {
		if to := at - int64(n.Offset); to < int64(len(b)) && to+int64(len(data)) > 0 {
			copy(b[max(to, 0):], data[max(-to, 0):])
		}
		return len(data), nil
	}
	return b, j.Reader().ReadBeside(ctx, d.image, lacking, nil, func(block uint64, data []byte) error {
		return d.newer.writeAround(data, block*history.BlockSize, place)
	})
}

// fetchedDisk is a disk of a Replay that gets its bytes from the Job.
type fetchedDisk struct {
	slot event.DeviceID
	job  io.ReadWriter
}

func (d fetchedDisk) ReadAt(b []byte, at int64) (n int, err error) {
	for part := range slices.Chunk(b, maxFetch) {
		if err := binary.Write(d.job, binary.LittleEndian, need{d.slot, fetches, uint64(at) + uint64(n), uint64(len(part))}); err != nil {
			return n, err
		}
		if _, err := io.ReadFull(d.job, part); err != nil {
			return n, io.ErrUnexpectedEOF // the Job knows why
		}
		n += len(part)
	}
	return n, nil
}

func (r *replayer) serveFiles() (result Result) {
	for i, slot := range r.Slots {
		r.Disks[slot] = r.Sizes[i]
	}
	if err := guestfiles.Serve(r.extra(), r.searched(), r.Volume, r.Greeting); err != nil {
		result.Error = err.Error()
	}
	return result
}
