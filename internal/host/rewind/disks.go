// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"tandem/internal/machine/event"
)

// disk is a disk of a replay.
type disk struct {
	slot  event.DeviceID
	file  *os.File
	job   io.ReadWriter
	known map[uint64]bool // regions that are in the file
}

func (n need) ask(job io.ReadWriter) error {
	if err := binary.Write(job, binary.LittleEndian, n); err != nil {
		return err
	}
	_, err := io.ReadFull(job, make([]byte, 1))
	return err
}

func (d *disk) need(offset, length uint64, u use) error {
	region := offset / regionSize
	if length == 0 || u == reads && d.known[region] && offset+length <= (region+1)*regionSize {
		return nil
	}
	err := need{d.slot, u, offset, length}.ask(d.job)
	if u == reads {
		d.known[region] = err == nil
	}
	return err
}

// ReadAt implements io.ReaderAt. A disk that has grown has zeros beyond the end of its file.
func (d *disk) ReadAt(b []byte, offset int64) (int, error) {
	if err := d.need(uint64(offset), uint64(len(b)), reads); err != nil {
		return 0, err
	}
	n, err := d.file.ReadAt(b, offset)
	if errors.Is(err, io.EOF) {
		clear(b[n:])
		return len(b), nil
	}
	return n, err
}

func (d *disk) change(q event.DiskRequest) error {
	if q.Length == 0 {
		return nil
	}
	u := erases
	if q.Op == event.DiskWrite {
		u = writes
	}
	if err := d.need(q.Offset, q.Length, u); err != nil {
		return err
	}
	if q.Op == event.DiskWrite {
		_, err := d.file.WriteAt(q.Data, int64(q.Offset))
		return err
	}
	return unix.Fallocate(int(d.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(q.Offset), int64(q.Length))
}

// disks carries out a guest's requests in the order in which it makes them, as the VM's own disks did.
type disks struct {
	slots   [event.MaxSlots]*disk
	changed bool               // since a watcher has looked
	reads   map[request][]byte // that the guest has not got yet; nil if the log never asks for their data
}

type request struct {
	slot event.DeviceID
	id   uint64
}

func (s *disks) do(q event.DiskRequest) (err error) {
	switch d := s.slots[q.Device]; {
	case d == nil && q.Changes():
		return fmt.Errorf("the guest writes to slot %d, where the base has no disk", q.Device)
	case d == nil:
	case q.Changes():
		s.changed = true
		return d.change(q)
	case q.Op == event.DiskRead && s.reads != nil:
		data := make([]byte, q.Length)
		_, err = d.ReadAt(data, int64(q.Offset))
		s.reads[request{q.Device, q.ID}] = data
	}
	return err
}

// complete gives a completion the data that the log has left out.
func (s *disks) complete(done event.DiskDone) event.DiskDone {
	key := request{done.Device, done.ID}
	if done.FromDisk {
		done = event.DiskDone{Device: done.Device, ID: done.ID, Status: done.Status, Data: s.reads[key]}
	}
	delete(s.reads, key)
	return done
}
