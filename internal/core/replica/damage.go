// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/world/checksum"
	"tandem/internal/core/world/overlap"
	"tandem/internal/machine/event"
)

// When a tracked disk fails on the primary, the backup takes over with its own copy and the guest sees no
// error. But the backup's disk may fail as well, as when both hosts fill up, and a backup can't go live
// while it lacks a write that the guest knows to be done. So the primary keeps all completions from the
// guest until the backup has done everything that the guest had asked for. If the backup is lost
// instead, the guest gets the error, or waits for space (diskfull.go).

// failoverWait is how long a primary with a failed disk waits for that. A backup whose own disk fails gives up sooner.
const failoverWait = 10 * ft.Second

// maxDamagedReads bounds the failed reads that a primary remembers.
const maxDamagedReads = 256

// damage is what a primary knows about the failures of its tracked disks.
type damage struct {
	withheld []event.DiskDone // the first one has failed
	output   event.OutputID   // the last one at that time
	deadline ft.Time

	reads      []event.DiskRequest // that failed without a backup to turn to; they cause no further failover
	unverified bool                // one of them has failed since the last verification began
}

// withholds reports whether a completion is kept from the guest, because the VM may have to fail over.
func (r *primary) withholds(done event.DiskDone) bool {
	d := &r.damage
	if len(d.withheld) == 0 {
		if done.Status != event.DiskIOError || r.tracked[done.Device].disk == nil {
			return false
		}
		if q := r.pending(done); r.ft.State() != ft.Protected || d.knows(q) {
			d.note(q)
			return false
		}
		d.output, d.deadline = r.m.LastOutput(), r.now+failoverWait
	}
	d.withheld = append(d.withheld, done)
	return true
}

// pending returns the guest's request that a completion belongs to.
func (r *primary) pending(done event.DiskDone) event.DiskRequest {
	for _, q := range r.m.PendingDisk() {
		if q.Device == done.Device && q.ID == done.ID {
			return q
		}
	}
	return event.DiskRequest{}
}

func (d *damage) knows(q event.DiskRequest) bool {
	write := event.DiskRequest{Op: event.DiskWrite, Offset: q.Offset, Length: q.Length}
	return q.Op == event.DiskRead && slices.ContainsFunc(d.reads, func(bad event.DiskRequest) bool {
		return bad.Device == q.Device && overlap.Conflict(bad, write)
	})
}

func (d *damage) note(q event.DiskRequest) {
	if q.Op == event.DiskRead && !d.knows(q) && len(d.reads) < maxDamagedReads {
		d.reads, d.unverified = append(d.reads, q), true
	}
}

// handleDamage fails over or passes the error on, and returns when it must decide at the latest. It also
// verifies damaged disks as soon as there is a copy to repair them from.
func (r *primary) handleDamage() (due ft.Time) {
	d := &r.damage
	switch {
	case r.done != nil:
	case len(d.withheld) == 0:
		if d.unverified && r.ft.State() == ft.Protected && !r.verifier.verifying.Under {
			d.unverified = false
			_ = r.Verify(VerifyOptions{Rate: checksum.DefaultVerifyRate}) // if it is refused, the schedule or the operator does it
		}
	case !r.ft.Followed():
		withheld := d.withheld
		d.withheld = nil
		for _, done := range withheld {
			r.answered(done)
		}
	case r.ft.State() == ft.Protected && r.ft.Status().Backup.Disk >= d.output:
		r.failOver(d.withheld[0])
	case r.now < d.deadline:
		return d.deadline
	default:
		d.deadline = r.now + failoverWait
		for _, f := range slices.Clone(r.ft.Followers()) {
			if !f.Peer().Passive && f.Status().Backup.Disk < d.output {
				_ = f.Detach(r.now, "its disk does not answer, and the primary's has failed") // an error: it is being dropped already
			}
		}
		r.act()
		return r.now
	}
	return ft.Never
}

// failOver ends this copy. What it could not read is rewritten when it returns as a backup.
func (r *primary) failOver(failed event.DiskDone) {
	for _, done := range r.damage.withheld {
		if q, t := r.pending(done), r.tracked[done.Device]; done.Status != event.DiskOK && q.Op == event.DiskRead && t.disk != nil {
			t.disk.Suspect(q.Offset, q.Length)
		}
	}
	r.fail(fmt.Errorf("this host's copy of disk %d has failed%s; the VM moves to the backup's host", failed.Device, r.fault(failed.Device)))
	r.act()
}

// salvage sends a new backup what is sound in a piece that could not be read (checksum.Piece.Salvage).
func (r *resyncer) salvage(c *resync, q event.DiskRequest, piece checksum.Piece) {
	r.damage.note(event.DiskRequest{Device: c.slot, Op: event.DiskRead, Offset: q.Offset, Length: q.Length})
	sound, damaged := piece.Salvage()
	for _, w := range sound {
		c.onWay++
		r.cloneLine().Send(append(resyncHead(repairWrite, c.slot, q.Offset+w.Offset), w.Data...))
	}
	r.cloneLine().Send(append(resyncHead(repairSeal, c.slot, q.Offset), damaged...))
}
