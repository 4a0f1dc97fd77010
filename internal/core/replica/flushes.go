// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/machine/event"
)

// # What else does a commit wait for?
//
//   - The backup hears of a request late. A flush begins on the primary at once, and an entry tells the backup to begin
//     it too. So does the first write after a flush, which a disk may sync at once (internal/core/world/durable).
//   - On KVM, the backup's disk begins after the checkpoint. Nothing. A checkpoint for each request would cost more
//     than the flush.
//   - The write-intent bitmap. Only the first write to a 1 MiB region in 5 to 10 s waits for it, so a database's log
//     does once for each MiB. With replay, both hosts wait at the same time.
//   - The checksums. Nothing waits for them.
//
// # Why is the log sent in small pieces after a flush of a replicated disk?
//
// The backup flushes its own disk when it has executed as far as the guest's request, and the answer waits for that.
// With large pieces, each transaction would run first on the primary and only then on the backup. With small ones, the
// two copies execute it side by side. There are at most six such pieces in a round trip. TCP's congestion window
// shrinks to ten segments on a quiet connection, and over a long link the answer to a lone commit would otherwise wait
// for a second round trip.

// Nobody outside may learn of a flush of a replicated disk before every backup has done it too (design §6). Either the
// flush is deferred, and package ft holds the later outputs, or the guest waits:
//
//	the primary's disk has flushed ─┬─ the backups have too, or none counts ─► the guest is told
//	                                ├─ it may be deferred ─► the guest is told, and later outputs wait
//	                                └─ otherwise ─► it waits until one of the two holds

// flush is a guest's flush that the backups must do too.
type flush struct {
	device event.DeviceID
	id     uint64
	output event.OutputID
	done   bool
	doneAt ft.Time
	result event.DiskDone
}

// hurryAfterFlush is how long the backup is kept close behind after a flush of both disks.
const hurryAfterFlush = 30 * ft.Millisecond

// defers reports whether flushes are deferred. They are not while a backup has no line, as after a takeover.
func (r *primary) defers() bool {
	return !r.cfg.FlushesWait && !slices.ContainsFunc(r.ft.Followers(), func(f *ft.Follower) bool { return !f.Peer().Passive && r.lineOf(f) == nil })
}

// overtakes sees a request as it is emitted, and reports whether it is a flush that begins before the backups know of it.
func (r *primary) overtakes(q event.DiskRequest) bool {
	if q.Mode != event.ReplicatedFlush || q.Op == event.DiskRead {
		return false
	}
	g, flush := &r.gate, q.Op == event.DiskFlush
	first := !flush && g.flushed.Has(q.Device) // a disk may sync that write at once (package durable)
	if g.flushed &^= ft.Slots(0).With(q.Device); flush {
		g.flushed = g.flushed.With(q.Device)
	}
	if !r.defers() {
		return false
	}
	g.untold = g.untold || (flush || first) && r.engine.replays() && r.ft.AwaitsFlushes()
	return flush
}

// tellRequests lets the backups begin the slow requests of a commit while the primary's disk works on them, and not after it.
func (r *primary) tellRequests() {
	if r.gate.untold {
		r.gate.untold = false
		r.keepBackupsClose()
		r.display.markStep()
	}
}

// finish goes on with a request that the guest may know of.
func (r *primary) finish(done event.DiskDone) {
	r.flushEverywhere(done)
	i := slices.IndexFunc(r.gate.flushes, func(f flush) bool { return f.device == done.Device && f.id == done.ID })
	if i < 0 {
		r.complete(done)
		return
	}
	f := &r.gate.flushes[i]
	f.done, f.doneAt, f.result = true, r.now, done
	if !r.endFlush(i) {
		r.stats.FlushWaits++
		r.engine.hurry()
	}
}

// confirmFlushes ends the flushes that need not wait any longer.
func (r *primary) confirmFlushes() {
	for i := 0; i < len(r.gate.flushes); {
		if !r.gate.flushes[i].done || !r.endFlush(i) {
			i++
		}
	}
}

// endFlush tells the guest of a flush that the primary's disk has done, and reports whether it could.
func (r *primary) endFlush(i int) bool {
	f, backup := r.gate.flushes[i], r.ft.Status().Backup.Disk
	switch {
	case f.output <= backup:
	case !r.ft.AwaitsFlushes():
		if r.ft.Outpaced() && !r.gate.pace.allows(f.output, backup) {
			return false
		}
	case r.defers() && r.ft.MayDefer(r.now):
		r.gate.deferring = true
	default:
		return false
	}
	r.gate.pace = flushPace{f.output, backup}
	r.gate.flushes = slices.Delete(r.gate.flushes, i, i+1)
	r.keepBackupsClose()
	r.stats.Flushes++
	r.complete(f.result)
	return true
}

// keepBackupsClose is for a guest that commits. Its answer waits until the backups have executed that far, and it will soon
// commit again. So the log is sent in small pieces for a while, and they execute a transaction beside the primary instead of after it.
func (r *primary) keepBackupsClose() {
	if r.ft.Followed() {
		r.pace.hurry = r.now + hurryAfterFlush
		r.ft.Hurry(r.pace.hurry)
	}
}

// noteDeferred sees an entry before package ft does. Only now is the place of a deferred flush in the log known.
func (r *primary) noteDeferred(e event.Entry) {
	if r.gate.deferring && e.Input.Kind() == event.KindDiskDone {
		r.gate.deferring = false
		r.ft.Defer(e.Seq)
	}
}

// reportFlush has the backup acknowledge an entry as soon as it is executed, if the entry completes a flush for which
// outputs may be waiting.
func (r *backup) reportFlush(seq event.Seq, done event.DiskDone) {
	o := r.follower.operation(done.Device, done.ID)
	if o != nil && o.Op == event.DiskFlush && (o.Mode == event.ReplicatedFlush || !r.ft.Alone()) {
		r.ft.Awaited(seq)
	}
}
