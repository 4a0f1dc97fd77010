// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"

	"tandem/ft"
	"tandem/machine/event"
	"tandem/world"
)

// A tracked disk lists the blocks in which it may differ from the other copy (package changes).
// Both copies shorten that list by the same rule, without a message for it: when a flush of the
// guest has succeeded on both hosts, every write that was complete before the guest asked for the
// flush is durable on both. The primary learns this from the backup's acknowledgement, and the
// backup from the flush's completion in the log.

// settleEvery is how long a block stays on the list at least. A block that is written again within
// that time does not have to wait for the write-intent bitmap.
const settleEvery = 5 * ft.Second

// tracked is a tracked disk and what is known to be durable on both of its copies. Requests are
// named by a floor: all with a lower ID.
type tracked struct {
	disk world.TrackedDisk // nil if the slot has none

	flush   watchedFlush
	durable uint64 // floor of the requests that are durable on both hosts
	ripe    uint64 // what durable was settleEvery ago
	settled uint64 // what the disk was told last
	due     ft.Time
	failed  bool // a change has failed on the primary, so the copies may differ anywhere it wrote

	shared event.Epoch // in which a backup got the pairing of several copies (pairing.go); 0 if it has none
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

// watchFlush sees a request that the machine of a pair has just emitted.
func (r *Replica) watchFlush(q event.DiskRequest, output event.OutputID) {
	t := &r.tracked[q.Device]
	if q.Op != event.DiskFlush || t.disk == nil || t.flush.id != 0 {
		return
	}
	floor := q.ID
	for _, p := range r.m.PendingDisk() {
		if p.Device == q.Device && p.Changes() {
			floor = min(floor, p.ID)
		}
	}
	t.flush = watchedFlush{id: q.ID, output: output, floor: r.guestID(floor)}
}

// completed sees a completion that goes into the log, or comes from it.
func (t *tracked) completed(done event.DiskDone) {
	t.failed = t.failed || done.Status != event.DiskOK
	t.flush.done = t.flush.done || done.ID == t.flush.id
}

// confirm is told the output up to which the backup has done its own disk requests.
func (t *tracked) confirm(backup event.OutputID) {
	if !t.flush.done || t.flush.output > backup {
		return
	}
	if !t.failed {
		t.durable = t.flush.floor
	}
	t.flush = watchedFlush{}
}

// settleTracked lets the disks forget changes that have been durable on both hosts for a while.
func (r *Replica) settleTracked() {
	for i := range r.tracked {
		t := &r.tracked[i]
		if t.durable == t.settled || r.now < t.due {
			continue
		}
		if t.ripe > t.settled {
			t.disk.Settle(t.ripe)
		}
		t.settled, t.ripe, t.due = t.ripe, t.durable, r.now+r.cfg.SettleEvery
	}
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
		r.report(Event{Kind: Trouble, Text: "this host's disks could not be marked as current, so the VM can't boot from them yet: " + err.Error()})
		r.marking = r.w.Site.Synchronized(r.ft.Status().Epoch)
	default:
		r.marking = nil
	}
}

// failsOver reports whether an error of a tracked disk ends this copy, so that the backup goes on
// with its own disk. The guest never learns of the error: the backup does the request itself.
func (r *primary) failsOver(done event.DiskDone) bool {
	if done.Status != event.DiskIOError || r.tracked[done.Device].disk == nil || r.ft.State() != ft.Protected {
		return false
	}
	r.fail(fmt.Errorf("this host's copy of disk %d has failed%s; the VM moves to the backup's host", done.Device, r.fault(done.Device)))
	r.act()
	return true
}
