// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/core/world/overlap"
	"tandem/internal/machine/event"
)

// # Why does the log say where a read was, when the backup will make the same read?
//
// With the location in the entry, a backup with reads=backup can read ahead instead of waiting first for its own guest
// and then for the disk. The data is still there, because a write to that location waits until the backup has read it.

// What a backup does with disks itself: it reads what the log leaves out (§4.2), and
// does on a disk of its own all that the guest does (§4.1). It begins when its machine
// asks, as the primary did, or when the log tells of a read of a shared disk, and applies
// the completion only when its own operation is done. What fails is begun again; if that
// does not help it costs the backup its place, never the VM. Without a primary there is
// nobody to leave the VM to, so it goes on trying. What failed on the primary has failed,
// whatever comes of it here.

const (
	diskRetry    = 20 * ft.Millisecond
	diskPatience = 4 * ft.Second // of a backup with its failing disk; less than its primary's, so that it can say why
)

// follower is a backup's part in disks. What it has begun on a disk of its own outlives
// it, when it goes live.
type follower struct {
	opening    world.Pending[world.Devices] // its disks
	err        error                        // why it can't use one
	told       bool                         // it has said Ready
	reads      ft.Slots                     // disks that it reads itself
	operations []*operation                 // in the order in which its machine asked
	done       event.OutputID               // all up to here are
	strays     strays
}

// operation is a disk request that this backup carries out itself.
type operation struct {
	event.DiskRequest
	output      event.OutputID
	foreseen    bool // the log tells of it, the machine has not asked yet
	begun, done bool
	outcome     event.DiskDone
	failed      ft.Time // when it failed first, or 0
	retry       ft.Time // it is begun again then
}

// pollFollowed takes the outcome of Site.Follow.
func (r *backup) pollFollowed() {
	if r.follower.opening == nil {
		return
	}
	devices, err, ok := r.follower.opening.Poll()
	if !ok {
		return
	}
	r.follower.opening = nil
	if err != nil {
		r.follower.err = err
		r.report(Event{Kind: report.Trouble, Text: "this backup can't open a disk itself; data read from shared disks is sent through the log instead: " + err.Error()})
	}
	r.devices = devices
	early := r.resynced.early
	r.resynced.early = nil
	for _, b := range early {
		if err := r.diskPart(b); err != nil {
			r.fail(err)
			return
		}
	}
	r.tellLoaded()
}

// tellLoaded says that the machine is loaded, once it is known which disks this copy
// reads itself.
func (r *backup) tellLoaded() {
	if r.follower.opening != nil || r.rep == nil || r.follower.told || !r.disksReady() {
		return
	}
	r.follower.told = true
	for i, d := range r.m.Config().Devices {
		switch disk := r.devices.Disks[i]; {
		case !d.Disk.Own():
		case disk == nil:
			r.fail(r.noOwnDisk(event.DeviceID(i)))
			return
		case disk.Size() < d.Capacity:
			r.fail(fmt.Errorf("the disk in slot %d has %d bytes on this host, but the VM's disk has %d: enlarge it", i, disk.Size(), d.Capacity))
			return
		}
	}
	r.pair()
	for _, q := range r.m.PendingDisk() {
		r.follower.asked(q, 0)
	}
	for slot, d := range r.devices.Disks {
		if d != nil && r.cfg.Reads.Has(event.DeviceID(slot)) {
			r.follower.reads = r.follower.reads.With(event.DeviceID(slot))
		}
	}
	seq, step := r.rep.Executed()
	if err := r.ft.Loaded(r.now, seq, step, r.follower.reads); err != nil {
		r.report(Event{Kind: report.Trouble, Text: err.Error()})
	}
}

// mostForeseen is how many bytes are read before the machine asks for them. The smallest
// read counts as leastForeseen.
const (
	mostForeseen  = replay.MaxDisk
	leastForeseen = 64 << 10
)

// foresee sees entries as they come. A backup that is behind would wait for the disk at
// each read of its machine, and fall back further: what the log tells it to read it begins
// at once. No write changes that place before this copy says that its machine has asked.
func (f *follower) foresee(entries []event.Entry) {
	for _, e := range entries {
		d, ok := e.Input.(event.DiskDone)
		if !ok || d.Length == 0 || !f.reads.Has(d.Device) || purposeOf(d.ID) != forGuest || f.operation(d.Device, d.ID) != nil {
			continue
		}
		bytes := max(d.Length, leastForeseen)
		for _, o := range f.operations {
			if o.foreseen {
				bytes += max(o.Length, leastForeseen)
			}
		}
		if bytes <= mostForeseen {
			q := event.DiskRequest{Device: d.Device, ID: d.ID, Op: event.DiskRead, Offset: d.Offset, Length: d.Length}
			f.operations = append(f.operations, &operation{DiskRequest: q, foreseen: true})
		}
	}
}

// asked sees a disk request that the machine has emitted.
func (f *follower) asked(q event.DiskRequest, output event.OutputID) {
	if i := f.index(q.Device, q.ID); i >= 0 { // foreseen; from here on it has its place among the others
		o := f.operations[i]
		o.output, o.foreseen = output, false
		f.operations = append(slices.Delete(f.operations, i, i+1), o)
		return
	}
	switch {
	case q.Op == event.DiskRead && f.reads.Has(q.Device), q.Op != event.DiskRead && q.Mode.Own():
		f.operations = append(f.operations, &operation{DiskRequest: q, output: output})
	}
}

// pollDisks takes what the disks have done.
func (r *backup) pollDisks() {
	for slot, d := range r.devices.Disks {
		for d != nil {
			done, ok := d.Poll()
			if !ok {
				break
			}
			done.Device = event.DeviceID(slot)
			switch purposeOf(done.ID) {
			case forFreeze:
				r.froze(done)
			case forGrowth:
				r.grown(done)
			case forResync:
				r.resyncDone(done)
			case forSettle:
				r.tellFlushed(done)
			case forVerify:
				r.inspected(done)
			default:
				r.followed(done)
			}
		}
	}
}

func (r *backup) followed(done event.DiskDone) {
	o := r.follower.operation(done.Device, done.ID)
	switch {
	case o == nil: // the log had the data, or the failure
		r.follower.strays.take(done)
	case done.Status == event.DiskOK:
		o.done, o.outcome = true, done
		if o.Op == event.DiskFlush && o.Mode == event.ReplicatedFlush {
			r.ft.Flushed()
		}
	default:
		if o.begun, o.retry = false, r.now+diskRetry; o.failed == 0 {
			o.failed = r.now
			r.stats.DiskRetries++
			if disk := r.tracked[o.Device].disk; disk != nil && o.Op == event.DiskRead {
				disk.Suspect(o.Offset, o.Length)
			}
			r.report(Event{Kind: report.Trouble, Text: fmt.Sprintf("the disk in slot %d failed to %s on this host: trying again", o.Device, o.what())})
		}
		if s := r.ft.State(); (s == ft.Receiving || s == ft.Replaying) && r.now >= o.failed+diskPatience {
			r.fail(fmt.Errorf("the disk in slot %d has failed to %s for %d s; the primary continues", o.Device, o.what(), diskPatience/ft.Second))
		}
	}
}

// what names the request for people.
func (o *operation) what() string {
	verb := map[event.DiskOp]string{event.DiskRead: "read", event.DiskWrite: "write", event.DiskFlush: "flush",
		event.DiskDiscard: "discard", event.DiskWriteZeroes: "zero"}[o.Op]
	return fmt.Sprintf("%s %d bytes at %d", verb, o.Length, o.Offset)
}

func (f *follower) operation(d event.DeviceID, id uint64) *operation {
	if i := f.index(d, id); i >= 0 {
		return f.operations[i]
	}
	return nil
}

func (f *follower) index(d event.DeviceID, id uint64) int {
	return slices.IndexFunc(f.operations, func(o *operation) bool { return o.Device == d && o.ID == id })
}

// beginOperations begins what waits for nothing: a read may not overtake a write of
// the same place that the primary has not yet done.
func (r *backup) beginOperations() (next ft.Time) {
	next = ft.Never
	var pending []event.DiskRequest
	for i, o := range r.follower.operations {
		switch {
		case o.begun:
			continue
		case r.now < o.retry:
			next = min(next, o.retry)
			continue
		case o.Mode.Own():
			if r.follower.behindOwn(o, i) {
				continue
			}
		case pending == nil:
			pending = r.m.PendingDisk()
		}
		if o.Mode.Own() || !behindWrite(o.DiskRequest, pending) {
			o.begun = true
			r.devices.Disks[o.Device].Submit(o.DiskRequest)
		}
	}
	return next
}

// behindWrite reports whether an earlier request of the machine, not done yet, changes
// what q reads.
func behindWrite(q event.DiskRequest, pending []event.DiskRequest) bool {
	for _, p := range pending {
		switch {
		case p.Device != q.Device:
		case p.ID == q.ID:
			return false
		case overlap.Conflict(p, q):
			return true
		}
	}
	return false
}

// behindOwn reports whether an earlier operation that o overlaps is not done: it may
// have to be begun again.
func (f *follower) behindOwn(o *operation, place int) bool {
	for _, e := range f.operations[:place] {
		if !e.done && e.Device == o.Device && overlap.Conflict(e.DiskRequest, o.DiskRequest) {
			return true
		}
	}
	return false
}

// ready is asked by the Replayer before it applies an entry: a completion waits for
// what this copy does itself, and gets its data.
func (r *backup) ready(e event.Entry) (event.Input, bool) {
	d, ok := e.Input.(event.DiskDone)
	if !ok {
		return e.Input, true
	}
	r.keepOutputs() // it may have been asked for in this very slice
	o := r.follower.operation(d.Device, d.ID)
	switch {
	case o == nil: // it's not for us to do, or the machine never asked for it
		return d, true
	case d.Status != event.DiskOK || len(d.Data) > 0: // the log has the outcome
		return d, true
	case !o.done:
		return nil, false
	}
	d.Data = o.outcome.Data
	return d, true
}

// settled forgets an operation whose completion was applied.
func (f *follower) settled(d event.DiskDone) {
	if i := f.index(d.Device, d.ID); i >= 0 {
		o := f.operations[i]
		f.operations = slices.Delete(f.operations, i, i+1)
		if o.begun && !o.done && o.Mode.Own() {
			f.strays = append(f.strays, o.DiskRequest)
		}
	}
}

// strays are requests that were begun on this copy's own disk by a backup, and settled
// without their outcome.
type strays []event.DiskRequest

// take reports whether a completion is that of a stray.
func (s *strays) take(done event.DiskDone) bool {
	for i, q := range *s {
		if q.Device == done.Device && q.ID == done.ID {
			*s = slices.Delete(*s, i, i+1)
			return true
		}
	}
	return false
}

// progress is how far this backup has come.
func (r *backup) progress() ft.Progress {
	seq, step := r.rep.Executed()
	return ft.Progress{Executed: seq, Step: step, Disk: r.follower.progress(r.rep.LastOutput())}
}

// progress is the output up to which all disk requests are done, of those up to last.
func (f *follower) progress(last event.OutputID) event.OutputID {
	for _, o := range f.operations {
		if !o.done && !o.foreseen {
			last = max(o.output, 1) - 1
			break
		}
	}
	f.done = max(f.done, last)
	return f.done
}
