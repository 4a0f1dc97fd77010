// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"errors"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

// A tracked disk lists the blocks in which it may differ from the other copy (package changes).
// When a flush of the guest has succeeded on all hosts, every write that was complete before the guest
// asked for the flush is durable on all. The primary learns this from the acknowledgements, and has all
// copies shorten their lists in two steps that lie settleEvery apart:
//
//	1. It gives all copies a new pairing, which stands for the writes that are durable by then.
//	2. All copies forget those writes, and every older pairing.
//
// So a copy whose files were rolled back to an earlier time has no pairing in common with a copy that has
// forgotten a write which it lacks, and is compared in full.

// settleEvery is how long a block stays on the list at least. A block that is written again within
// that time does not have to wait for the write-intent bitmap.
const settleEvery = 5 * ft.Second

// tracked is a tracked disk and what is known to be durable on both of its copies. Requests are
// named by a floor: all with a lower ID.
type tracked struct {
	disk world.TrackedDisk // nil if the slot has none

	flush    watchedFlush
	durable  uint64 // floor of the requests that are durable on both hosts
	ripe     uint64 // what durable was settleEvery ago
	settled  uint64 // what the disk was told last
	due      ft.Time
	pairedAt event.Seq // a backup that has acknowledged a later entry has the newest pairing
	failed   bool      // a change has failed on the primary, so the copies may differ anywhere it wrote

	newest    uint64 // the highest ID of a request that is complete
	unflushed unflushed
}

// watchedFlush is a flush of the guest that is not yet known to have succeeded on both hosts.
type watchedFlush struct {
	id     uint64 // 0: there is none
	output event.OutputID
	floor  uint64
	done   bool // on the primary
}

// findTracked notes which of the disks that were opened are tracked.
func (r *Replica) findTracked() {
	for slot, d := range r.devices.Disks {
		r.track(event.DeviceID(slot), d)
	}
}

func (r *Replica) track(slot event.DeviceID, d world.Disk) {
	disk, _ := d.(world.TrackedDisk)
	r.tracked[slot] = tracked{disk: disk}
}

// anyTracked reports whether the VM has a tracked disk.
func (r *Replica) anyTracked() bool {
	for i := range r.tracked {
		if r.tracked[i].disk != nil {
			return true
		}
	}
	return false
}

// watchFlush sees a request that the machine has just emitted while it has a backup.
func (r *pairer) watchFlush(q event.DiskRequest, output event.OutputID) {
	t := &r.tracked[q.Device]
	t.unflushed.any = t.unflushed.any || q.Changes()
	if q.Op != event.DiskFlush || t.disk == nil || t.flush.id != 0 {
		return
	}
	floor := r.floorBelow(q.Device, q.ID)
	t.flush = watchedFlush{id: q.ID, output: output, floor: r.guestID(floor)}
	t.unflushed.any = floor < q.ID
}

// floorBelow returns the ID of the oldest change to a disk that is not complete, or id if that is lower.
func (r *pairer) floorBelow(slot event.DeviceID, id uint64) uint64 {
	for _, p := range r.m.PendingDisk() {
		if p.Device == slot && p.Changes() {
			id = min(id, p.ID)
		}
	}
	return id
}

// completed sees a completion that goes into the log, or comes from it.
func (t *tracked) completed(done event.DiskDone) {
	t.failed = t.failed || done.Status != event.DiskOK
	t.flush.done = t.flush.done || done.ID == t.flush.id
	t.newest = max(t.newest, done.ID)
}

// confirm is told the output up to which the backup has done its own disk requests.
func (t *tracked) confirm(backup event.OutputID) {
	if !t.flush.done || t.flush.output > backup {
		return
	}
	if !t.failed {
		t.durable = max(t.durable, t.flush.floor)
	}
	t.flush = watchedFlush{}
}

// settleTracked lets the disks forget changes that have been durable on both hosts for a while.
func (r *pairer) settleTracked() {
	for slot := range r.tracked {
		t := &r.tracked[slot]
		if t.disk != nil && !t.failed {
			r.flushUnflushed(event.DeviceID(slot))
		}
		if t.durable == t.settled || r.turnTime() < t.due {
			continue
		}
		t.due = r.turnTime() + r.settleEvery
		backups, ready := r.readyBackups()
		if !ready || len(backups) == 0 || r.ft.Status().Acked <= t.pairedAt {
			continue
		}
		if t.ripe > t.settled {
			r.settle(event.DeviceID(slot), backups)
		}
		if t.settled, t.ripe = t.ripe, t.durable; t.ripe > t.settled {
			r.newPairing(event.DeviceID(slot), backups, 0)
		}
	}
}

// settle has this copy and its backups forget the changes that the newest pairing stands for.
func (r *pairer) settle(slot event.DeviceID, backups []*ft.Follower) {
	t := &r.tracked[slot]
	t.disk.Settle(t.ripe)
	for _, pairing := range t.disk.Pairings() { // only the newest is left
		for _, f := range backups {
			r.lineOf(f).Send(binary.LittleEndian.AppendUint64(resyncHead(resyncSettle, slot, pairing), t.ripe-r.guestID(0)))
		}
	}
}

// takeSettle forgets changes as the primary has.
func (r *backup) takeSettle(slot event.DeviceID, pairing uint64, floor []byte) error {
	if len(floor) != 8 || r.rep == nil {
		return errors.New("an order to settle a disk's changes is malformed, or came before the VM's state")
	}
	t := &r.tracked[slot]
	if t.disk == nil || t.failed {
		return nil
	}
	if have := t.disk.Pairings(); len(have) == 0 || have[len(have)-1] != pairing { // it was lost with a channel
		t.disk.Pair(pairing)
	}
	t.disk.Settle(binary.LittleEndian.Uint64(floor))
	return nil
}

// unpair makes the next resynchronization compare everything: this copy has diverged, and may have
// written other data than the primary.
func (r *backup) unpair() {
	for i := range r.tracked {
		if t := &r.tracked[i]; t.disk != nil {
			t.disk.Unpair()
			*t = tracked{disk: t.disk, failed: true}
		}
	}
}

// synchronized is called when the backup has executed Activate. It has then done every flush that
// the guest was told of, and the primary waits for it at each further one. So this host's disks
// are as good to boot from as the primary's, until one of the two claims the next epoch.
func (r *backup) synchronized(epoch event.Epoch) {
	for i, d := range r.m.Config().Devices {
		if d.Disk.Own() && (d.Disk != event.ReplicatedFlush || r.tracked[i].disk == nil) {
			return
		}
	}
	if r.anyTracked() {
		r.marking, r.marked = r.w.Site.Synchronized(epoch), epoch
	}
}

// pollMarking takes the outcome of Site.Synchronized.
func (r *backup) pollMarking() {
	if r.marking == nil {
		// One of several backups outlives epochs, and its disks are those of each.
		if r.marked != 0 && r.ft.State() == ft.Replaying && r.marked < r.ft.Status().Epoch {
			r.synchronized(r.ft.Status().Epoch)
		}
		return
	}
	_, err, ok := r.marking.Poll()
	switch {
	case !ok:
	case err != nil && r.ft.State() == ft.Replaying && r.now < r.markAgain:
	case err != nil && r.ft.State() == ft.Replaying:
		r.markAgain = r.now + settleEvery
		r.report(Event{Kind: report.Trouble, Text: "this host's disks could not be marked as current, so the VM can't boot from them yet: " + err.Error()})
		r.marking = r.w.Site.Synchronized(r.ft.Status().Epoch)
	default:
		r.marking = nil
	}
}
