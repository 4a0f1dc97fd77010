// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/internal/core/ft"
	"tandem/internal/core/world/overlap"
	"tandem/internal/machine/event"
)

// The way of a disk request on the primary, a write above all:
//
//	the guest asks ─► held, if the other host can see it (outputs.go) ─► submit ─► start ─► disk
//	                                                                       │ ▲
//	                                                 it would change what  ▼ │ unpark
//	                                                 the backup reads     parked
//	disk ─► completed ─► finish ─► complete ─► the log, and so the guest
//	                       │ ▲
//	       a flush of both ▼ │ confirmFlushes (flushes.go)

// gate holds the primary's disk requests and completions that must wait for a backup.
type gate struct {
	readings []reading           // what the backup reads itself
	parked   []parkedRequest     // released, but for those
	flushes  []flush             // that wait for both disks
	doubtful []event.DiskRequest // writes to our own disk that failed
	pace     flushPace

	deferring bool     // the next completion that is logged is that of a deferred flush
	flushed   ft.Slots // disks that were not written since their last flush
	untold    bool     // see tellRequests

	inherited event.Seq // unless 0, nothing begins until the backups have this entry, and the flushes before it: see inherit
}

// parkedRequest is a write that waits because it would overwrite what a backup has yet to read, because an earlier one
// waits, or so that a new backup's disk can catch up.
type parkedRequest struct {
	event.DiskRequest
	output event.OutputID
}

// behindHeld reports whether a request that is not external must wait for a
// held one: a read of what a held write will change.
func (r *primary) behindHeld(q event.DiskRequest) bool {
	if q.Op != event.DiskRead {
		return false
	}
	for _, o := range r.held {
		w, ok := o.Body.(event.DiskRequest)
		if ok && w.Device == q.Device && w.Offset < q.Offset+q.Length && q.Offset < w.Offset+w.Length {
			return true
		}
	}
	return false
}

// submit begins a disk request, as soon as what the backup reads allows it. output is
// 0 if it is begun again.
func (r *primary) submit(q event.DiskRequest, output event.OutputID) {
	if r.devices.Disks[q.Device] == nil {
		return
	}
	if p := (parkedRequest{q, output}); r.mustWait(q, r.gate.parked) {
		if !r.failures.stopped && r.gate.inherited == 0 && !r.resyncer.resyncing.slows(q, r.now) {
			r.stats.ReadWaits++
		}
		r.gate.parked = append(r.gate.parked, p)
		return
	}
	r.start(q, output)
}

func (r *primary) start(q event.DiskRequest, output event.OutputID) {
	switch {
	case q.Op == event.DiskRead && r.cfg.Reads.Has(q.Device) && r.ft.Reads(q.Device):
		r.gate.readings = append(r.gate.readings, reading{DiskRequest: q, output: output, confirmed: q.Mode.Own()})
	case q.Op == event.DiskFlush && q.Mode == event.ReplicatedFlush:
		r.gate.flushes = append(r.gate.flushes, flush{device: q.Device, id: q.ID, output: output})
	}
	r.resyncer.resyncing.charge(q)
	q.ID = r.guestID(q.ID)
	r.devices.Disks[q.Device].Submit(q)
}

// mustWait reports whether a request must wait for the backup, for the operator, or
// behind one that does.
func (r *primary) mustWait(q event.DiskRequest, parked []parkedRequest) bool {
	return r.gate.inherited != 0 || r.failures.before(q, 0) || r.gate.overwrites(q, parked) || r.resyncer.resyncing.slows(q, r.now)
}

// overwrites reports whether a request would change what the backup has not read yet,
// or what is parked.
func (g *gate) overwrites(q event.DiskRequest, parked []parkedRequest) bool {
	for i := range g.readings {
		if x := &g.readings[i]; !x.confirmed && x.Device == q.Device && overlap.Conflict(x.DiskRequest, q) {
			return true
		}
	}
	for i := range parked {
		if parked[i].Device == q.Device && overlap.Conflict(parked[i].DiskRequest, q) {
			return true
		}
	}
	return false
}

// unpark submits the parked requests that need not wait any more, in order.
func (r *primary) unpark() {
	if len(r.gate.parked) == 0 || !r.ft.MayEmit(r.now) {
		return
	}
	waiting := r.gate.parked
	r.gate.parked = nil
	for _, p := range waiting {
		if r.mustWait(p.DiskRequest, r.gate.parked) {
			r.gate.parked = append(r.gate.parked, p)
			continue
		}
		r.start(p.DiskRequest, p.output)
	}
}

// completed takes a request that a disk has done.
func (r *primary) completed(done event.DiskDone) {
	switch purposeOf(done.ID) {
	case forFreeze:
		r.froze(done)
	case forGrowth:
		r.media.grown(done)
	case forResync:
		r.resyncer.resyncing.done(done)
	case forVerify:
		r.verifier.inspected(done)
	case forSettle:
		r.tracked[done.Device].flushedHere(done)
	case forArchive:
		r.archiver.readDone(done)
	default:
		if first := r.guestID(0); done.ID >= first && !r.strays.take(done) {
			done.ID -= first
			r.answered(done)
		}
	}
}

// answered takes a request of the guest's that a disk has done.
func (r *primary) answered(done event.DiskDone) {
	if !r.withholds(done) && !r.keepsError(done) {
		r.finish(done)
	}
}

// complete records the completion of a request. The data of a reading stay here.
func (r *primary) complete(done event.DiskDone) {
	if len(r.resyncer.resyncing.disks) > 0 || done.Status != event.DiskOK {
		r.examine(done)
	}
	done.Full = false
	r.tracked[done.Device].completed(done)
	r.gate.read(&done)
	r.wake(true)
	r.record(done)
}

// examine checks a completion on a replicated disk. The written blocks may have to be sent to a new backup, and after a failed
// write the copies differ.
func (r *primary) examine(done event.DiskDone) {
	for _, q := range r.m.PendingDisk() {
		if q.Device != done.Device || q.ID != done.ID || !q.Mode.Own() || !q.Changes() {
			continue
		}
		r.resyncer.resyncing.changed(q)
		if done.Status != event.DiskOK {
			r.gate.noteFailedWrite(q)
		}
	}
}

// noteFailedWrite remembers a failed write. Too many of them are merged into one for the whole disk, which has no length.
func (g *gate) noteFailedWrite(q event.DiskRequest) {
	if len(g.doubtful) == 256 {
		q.Length = 0
	}
	if len(g.doubtful) <= 256 && !g.doubts(event.DiskRequest{Device: q.Device, Op: event.DiskRead, Offset: q.Offset, Length: q.Length}) {
		g.doubtful = append(g.doubtful, q)
	}
}

// doubts reports whether a write to where q reads has failed on our own disk.
func (g *gate) doubts(q event.DiskRequest) bool {
	for _, w := range g.doubtful {
		if w.Device == q.Device && (w.Length == 0 || overlap.Conflict(w, q)) {
			return true
		}
	}
	return false
}

// confirmDisks takes the backup's progress with its disks, and submits or records what was waiting for that.
func (r *primary) confirmDisks() {
	if r.gate.inherited != 0 && r.ft.Durable() >= r.gate.inherited {
		r.gate.inherited = 0
	}
	r.confirmFlushes()
	for i := range r.tracked {
		if t := &r.tracked[i]; t.flush.done {
			t.confirm(r.ft.Status().Backup.Disk)
		}
	}
	if len(r.gate.readings) == 0 && len(r.gate.parked) == 0 {
		return
	}
	r.gate.confirm(r.ft.Status().Backup.Disk)
	r.unpark()
}

// reissue begins again all disk I/O whose outcome is not known (paper §3.4), and
// answers what else the machine waits for. What a backup has begun on a disk of its own
// goes on there.
func (r *primary) reissue(from *follower) {
	for _, q := range r.m.PendingDisk() {
		switch o := from.operation(q.Device, q.ID); {
		case r.awaitFlush(q, o):
		case o != nil && q.Mode.Own() && o.done:
			r.finished = append(r.finished, o.outcome)
		case o != nil && q.Mode.Own() && o.begun: // in progress on a disk that is ours as ever
		default:
			r.submit(q, 0)
		}
	}
	r.strays = from.strays
	r.entropy = r.m.PendingEntropy()
}
