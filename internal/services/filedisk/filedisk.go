// SPDX-License-Identifier: Apache-2.0

// Package filedisk is a virtual disk in a local file or block device, for VMs
// whose disk need not be reached from elsewhere.
//
// A Disk is used by one loop that polls: Submit hands over a request and never
// waits, a few goroutines do the work, Poll takes what is done, and wake tells
// the loop that there is something to poll.
//
//	loop ──Submit──► overlap.Queue ──► workers ──► done ──Poll──► loop
//	                                      └── wake ──────────────►
//
// # Why does disk I/O use threads instead of io_uring?
//
// A flush blocks, so io_uring passes it to kernel threads anyway, and threads were faster for small writes with
// flushes. General use of io_uring would also open a way around the replicas' seccomp filter.
//
// # Why is a disk's first sector recorded in an extended attribute?
//
// A file that starts like qcow2 is either an operator's mistake or something that the guest wrote to its own disk, and
// the bytes do not tell which. So the hash of such a header is recorded before the guest writes it. A plain "this file
// is raw" mark would also let through an image that was later copied over the file.
//
// # Why do writes fail when a disk's file is replaced?
//
// The next start opens the path, so a write to the old file would be acknowledged and then lost. Switching to the new
// file would change the data under the guest's caches. Reads continue, so that the data can be rescued. Block devices
// are exempt, because they keep their data under any name.
package filedisk

import (
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world/durable"
	"tandem/internal/core/world/overlap"
	"tandem/internal/machine/event"
)

const workers = 8

// Disk runs the requests of one virtual disk.
type Disk struct {
	path    string
	file    *File
	intents *intents // of a Tracked disk, or nil
	wake    func()
	running sync.WaitGroup
	ready   atomic.Int32 // len(done), so that an empty Poll takes no lock
	fenced  atomic.Bool

	mu      sync.Mutex
	work    *sync.Cond // signalled when queue has something to start, or on close
	queue   overlap.Queue
	changes durable.Changes
	done    []event.DiskDone
	fault   error   // of the last request that failed
	frozen  *Frozen // by the request with the number:
	number  uint64
	closed  bool
}

// Open opens the disk at path, which must exist, and locks it against other
// VMs. wake is called after each completion, by other goroutines or within Submit; it must not block.
func Open(path string, o Options, wake func()) (*Disk, error) {
	f, err := OpenFile(path, o)
	if err != nil {
		return nil, err
	}
	d := &Disk{path: path, file: f, wake: wake}
	d.work = sync.NewCond(&d.mu)
	for range workers {
		d.running.Go(d.worker)
	}
	return d, nil
}

// Size is the number of bytes.
func (d *Disk) Size() uint64 { return d.file.Size() }

// ReadOnly reports whether changes are refused.
func (d *Disk) ReadOnly() bool { return d.file.ReadOnly() }

// Fenced reports whether the device has refused to be changed, as another host has reserved
// it. What it refused is never done. It is false of a file, which has no epochs.
func (d *Disk) Fenced() bool { return d.fenced.Load() }

// Fault says why a request failed last; empty if none has.
func (d *Disk) Fault() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fault == nil {
		return ""
	}
	return d.fault.Error()
}

// Submit starts a request, or lets it wait for an earlier one that it overlaps. A flush that
// nothing needs is done at once. Data must not change until it is done.
func (d *Disk) Submit(r event.DiskRequest) {
	if d.intents != nil && r.Changes() {
		d.intents.add(r)
	}
	d.mu.Lock()
	needless := r.Op == event.DiskFlush && !d.changes.Flush()
	if needless {
		d.end(event.DiskDone{Device: r.Device, ID: r.ID})
	} else {
		d.queue.Submit(r)
		d.work.Signal()
	}
	d.mu.Unlock()
	if needless {
		d.wake()
	}
}

// Poll takes a finished request.
func (d *Disk) Poll() (done event.DiskDone, ok bool) {
	if d.ready.Load() == 0 {
		return done, false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	done, d.done = d.done[0], d.done[1:]
	d.ready.Add(-1)
	return done, true
}

// Close waits for the operations that have begun, drops the others, and
// releases the disk. wake is not called afterwards.
func (d *Disk) Close() error {
	d.mu.Lock()
	d.closed = true
	d.work.Broadcast()
	d.mu.Unlock()
	d.file.arrival.interrupt()
	d.running.Wait()
	err := errors.Join(d.file.arrival.close(), d.file.syncData())
	if d.intents != nil {
		err = errors.Join(err, d.intents.close(err == nil))
	}
	return errors.Join(err, d.file.Close())
}

func (d *Disk) worker() {
	for {
		t, ok := d.next()
		if !ok {
			return
		}
		done, err := d.run(t)
		if errors.Is(err, unix.EBADE) {
			d.fenced.Store(true)
		} else {
			d.finish(t, done, err)
		}
		d.wake()
	}
}

// task is a request that a worker does.
type task struct {
	event.DiskRequest
	sync    bool   // what is written must be durable when it is done
	changes uint64 // that a flush covers
}

func (d *Disk) next() (t task, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for !d.closed {
		if t.DiskRequest, ok = d.queue.Next(); !ok {
			d.work.Wait()
			continue
		}
		if d.queue.Ready() {
			d.work.Signal()
		}
		t.changes, t.sync = d.changes.Done(), t.Op == event.DiskFlush || t.Changes() && d.changes.Begin()
		return t, true
	}
	return t, false
}

func (d *Disk) finish(t task, done event.DiskDone, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case t.Changes():
		d.changes.End(t.sync && err == nil)
	case t.Op == event.DiskFlush && err == nil:
		d.changes.Flushed(t.changes)
	}
	if err != nil {
		d.fault = err
	}
	d.queue.Done(done.ID)
	d.end(done)
}

// end hands over a request that is done, with d.mu held.
func (d *Disk) end(done event.DiskDone) {
	d.done = append(d.done, done)
	d.ready.Add(1)
}

func (d *Disk) run(r task) (done event.DiskDone, err error) {
	done = event.DiskDone{Device: r.Device, ID: r.ID}
	if d.intents != nil && r.Changes() {
		if err := d.intents.await(r.DiskRequest); err != nil {
			done.Status, done.Full = event.DiskIOError, IsFull(err)
			return done, err
		}
	}
	switch r.Op {
	case event.DiskRead:
		done.Data, err = d.read(r.DiskRequest)
	case event.DiskWrite:
		err = d.file.WriteAt(r.Data, r.Offset)
	case event.DiskFlush: // in the end
	case event.DiskDiscard:
		err = d.file.Zero(r.Offset, r.Length, true)
	case event.DiskWriteZeroes:
		err = d.file.Zero(r.Offset, r.Length, d.intents != nil) // a replicated disk stays sparse
	case event.DiskGrow:
		err = d.file.Grow(r.Length)
	case event.DiskFreeze:
		err = d.freeze(r.ID)
	case event.DiskInspect:
		done.Data, done.Offset, err = d.file.inspect(r.Offset, r.Length)
	case event.DiskSeal:
		err = d.file.seal(r.Data, r.Offset)
	default:
		err = unix.ENOTSUP
	}
	if r.sync && err == nil {
		err = d.file.Sync()
	}
	done.Status, done.Full = status(err), IsFull(err)
	return done, err
}

func (d *Disk) freeze(id uint64) error {
	z, err := d.file.Freeze(filepath.Dir(d.path))
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.frozen, d.number = z, id
	return nil
}

// Frozen returns what the disk held when a DiskFreeze was done; it is the caller's.
func (d *Disk) Frozen(id uint64) (*Frozen, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.frozen == nil || d.number != id {
		return nil, errThawed
	}
	z := d.frozen
	d.frozen = nil
	return z, nil
}

func (d *Disk) read(r event.DiskRequest) ([]byte, error) {
	if err := d.file.check(r.Offset, r.Length, false); err != nil {
		return nil, err // before memory is set aside for it
	}
	b := make([]byte, r.Length)
	if err := d.file.ReadAt(b, r.Offset); err != nil {
		return nil, err
	}
	return b, nil
}

func status(err error) event.DiskStatus {
	switch {
	case err == nil:
		return event.DiskOK
	case errors.Is(err, unix.ENOTSUP):
		return event.DiskUnsupported
	}
	return event.DiskIOError
}
