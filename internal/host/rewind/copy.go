// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"context"
	"errors"
	"net"
	"os"

	"tandem/internal/core/world"
	"tandem/internal/host/isolated"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// Copy lets the guest continue from the moment, cut off from every network, and serves it on a socket: see package isolated.
// Only the blocks that it uses are downloaded.
func (j *Job) Copy(ctx context.Context, socket *os.File) error {
	j.extra = socket
	_, err := j.do(ctx, Task{Goal: ForCopy}, j.Moment.Time, nil)
	return err
}

// OfferCopy runs work, which calls Job.Copy, and returns the connection for isolated.Connect. That also reports an error of work.
func OfferCopy(work func(socket *os.File) error) (net.Conn, error) {
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer ours.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, errors.Join(err, theirs.Close())
	}
	go func() {
		defer theirs.Close()
		if err := work(theirs); err != nil {
			isolated.Refuse(theirs, err)
		}
	}()
	return conn, nil
}

var errNoCopy = errors.New("tandem can't run an isolated copy of a VM on KVM: try single moments with tandem rewind --as")

// runCopy is the end of a Replay for Job.Copy.
func (r *replayer) runCopy() error {
	conn, err := net.FileConn(r.extra())
	if err != nil {
		return err
	}
	var all [event.MaxSlots]world.Disk
	for slot, d := range r.m.Config().Devices {
		if d.Kind == machine.DiskDevice || d.Kind == machine.CDROMDevice {
			all[slot] = &liveDisk{disk: r.disks.slots[slot], size: d.Capacity}
		}
	}
	return r.guest.Serve(conn, r.m, all)
}

// liveDisk is a world.Disk. Without a disk, such as for a CD-ROM, each request fails.
type liveDisk struct {
	disk *disk
	size uint64
	done []event.DiskDone
	err  error
}

func (d *liveDisk) Submit(q event.DiskRequest) {
	done := event.DiskDone{Device: q.Device, ID: q.ID}
	switch {
	case d.err != nil:
	case d.disk == nil:
		done.Status = event.DiskIOError
	case q.Changes():
		d.err = d.disk.change(q)
	case q.Op == event.DiskRead:
		done.Data = make([]byte, q.Length)
		_, d.err = d.disk.ReadAt(done.Data, int64(q.Offset))
	}
	if d.err == nil {
		d.done = append(d.done, done)
	}
}

func (d *liveDisk) Poll() (done event.DiskDone, ok bool) {
	if ok = len(d.done) > 0; ok {
		done, d.done = d.done[0], d.done[1:]
	}
	return done, ok
}

// Fenced ends the copy after a failed download, which a check would take for damage in the guest.
func (d *liveDisk) Fenced() bool { return d.err != nil }
func (d *liveDisk) Size() uint64 { return d.size }
func (d *liveDisk) Close() error { return nil }
