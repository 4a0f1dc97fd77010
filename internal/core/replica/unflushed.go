// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/machine/event"
)

// A tracked disk forgets a change only when that is durable on all hosts (tracked.go). A guest may never flush a disk, and
// then each resynchronization would compare all that was ever written. So the copies flush such a disk by themselves:
//
//	primary                                                          backup
//	flushes, and notes the requests that are complete in its log
//	when the backup has executed that far       ── resyncFlush ──►   flushes
//	when all have: those requests are durable   ◄── resyncFlushed ──

// unflushedFor is for how many periods of Config.SettleEvery a change may wait for the guest's flush.
const unflushedFor = 6

// unflushed is what a copy does about the changes to a disk that no flush of the guest covers.
type unflushed struct {
	any bool    // there may be such changes
	due ft.Time // of the next flush, if there are

	id      uint64 // of the flush that is under way, or 0
	floor   uint64
	seq     event.Seq      // the log then
	local   bool           // this host's disk is working on it
	behind  []*ft.Follower // that have not been asked yet
	awaited []*ft.Follower // that have not answered
}

// flushUnflushed takes the next step of a disk's own flush.
func (r *pairer) flushUnflushed(slot event.DeviceID) {
	t := &r.tracked[slot]
	u := &t.unflushed
	switch {
	case !u.any && u.id == 0:
		u.due = r.turnTime() + unflushedFor*r.settleEvery
	case r.turnTime() >= u.due && !u.local: // also if an answer was lost with a channel
		u.due = r.turnTime() + unflushedFor*r.settleEvery
		r.beginOwnFlush(slot)
	case u.id != 0:
		u.behind = slices.DeleteFunc(u.behind, func(f *ft.Follower) bool {
			l := r.lineOf(f)
			ready := l != nil && f.Status().Backup.Executed >= u.seq
			if ready {
				l.Send(resyncHead(resyncFlush, slot, u.id))
			}
			return ready
		})
		if !u.local && len(u.awaited) == 0 {
			t.durable, u.id = max(t.durable, u.floor), 0
		}
	}
}

func (r *pairer) beginOwnFlush(slot event.DeviceID) {
	backups, ready := r.readyBackups()
	if !ready || len(backups) == 0 {
		return
	}
	t := &r.tracked[slot]
	floor := r.floorBelow(slot, t.newest+1)
	t.unflushed = unflushed{any: r.floorBelow(slot, perBoot) < perBoot, due: t.unflushed.due, id: forSettle.number(r.session() >> 3),
		floor: r.guestID(floor), seq: r.ft.Status().Last, local: true, behind: backups, awaited: slices.Clone(backups)}
	t.disk.Submit(ownFlush(slot, t.unflushed.id))
}

func ownFlush(slot event.DeviceID, id uint64) event.DiskRequest {
	return event.DiskRequest{Device: slot, ID: id, Op: event.DiskFlush, Mode: event.ReplicatedDisk}
}

// flushedHere takes the end of a disk's own flush on this host, and reports whether it has succeeded.
func (t *tracked) flushedHere(done event.DiskDone) bool {
	if done.ID != t.unflushed.id {
		return false
	}
	t.unflushed.local, t.failed = false, t.failed || done.Status != event.DiskOK
	return !t.failed
}

// flushedThere takes a backup's answer.
func (t *tracked) flushedThere(f *ft.Follower, id uint64) {
	if u := &t.unflushed; id == u.id {
		u.awaited = slices.DeleteFunc(u.awaited, func(other *ft.Follower) bool { return other == f })
	}
}

// takeFlush begins the flush that the primary asks for, unless the last one is still under way.
func (r *backup) takeFlush(slot event.DeviceID, id uint64) error {
	if purposeOf(id) != forSettle || r.rep == nil {
		return errors.New("an order to flush a disk is malformed, or came before the VM's state")
	}
	if t := &r.tracked[slot]; t.disk != nil && !t.unflushed.local {
		t.unflushed = unflushed{id: id, local: true}
		t.disk.Submit(ownFlush(slot, id))
	}
	return nil
}

// tellFlushed answers the primary.
func (r *backup) tellFlushed(done event.DiskDone) {
	t := &r.tracked[done.Device]
	if t.flushedHere(done) {
		r.w.Channel.Send(resyncHead(resyncFlushed, done.Device, done.ID))
	}
	t.unflushed = unflushed{}
}
