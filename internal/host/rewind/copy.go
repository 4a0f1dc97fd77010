// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"cmp"
	"context"
	"net"
	"os"

	"tandem/internal/core/world"
	"tandem/internal/host/isolated"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// Copy says how a guest continues from its moment: see package isolated. Only the blocks that it uses are downloaded.
type Copy struct {
	Network *isolated.Network
	Member  int // which of the Network's it is
	KVM     bool
	Client  *os.File // the socket on which it is served
}

// Copy runs the guest until its client is done.
func (j *Job) Copy(ctx context.Context, c Copy) error {
	_, err := j.copy(ctx, c, nil)
	return err
}

func (j *Job) copy(ctx context.Context, c Copy, prepare func(context.Context) error) (r Result, err error) {
	if j.network, err = c.Network.Plug(c.Member); err != nil {
		return r, err
	}
	defer j.network.Close()
	j.extra = c.Client
	return j.do(ctx, Task{Goal: ForCopy, KVM: c.KVM, Saves: j.replayed != nil}, j.Moment.Time, prepare)
}

// runCopy is the end of a Replay for a Copy.
func (r *replayer) runCopy() error {
	if r.Saves && !r.Off && !r.m.Config().Checkpoints { // a checkpoint is relative to the one before, so they can continue only from a base
		r.Seq, r.Step = r.Executed()
		if err := cmp.Or(store(r.output, r.m.Save), need{Use: leavesLog}.ask(r.job)); err != nil {
			return err
		}
	}
	conn, err := net.FileConn(r.extra())
	network, second := net.FileConn(os.NewFile(uintptr(firstDiskFD+len(r.Slots)+1), "network"))
	if err = cmp.Or(err, second); err != nil {
		return err
	}
	var all [event.MaxSlots]world.Disk
	for slot, d := range r.m.Config().Devices {
		if d.Kind == machine.DiskDevice || d.Kind == machine.CDROMDevice {
			all[slot] = &liveDisk{disk: r.disks.slots[slot], size: d.Capacity}
		}
	}
	return r.guest.Serve(conn, network, r.m, all)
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
