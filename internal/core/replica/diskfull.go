// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine/event"
)

// A guest can't know that its host is full. It believes that its disk has room, so it has long told its programs that their
// writes succeeded, and an error would lose them. So the guest never gets that error. The machine stops as in diskerror.go, and
// the requests are tried again until they succeed. A backup whose own disk has room takes over instead (damage.go).

// roomEvery is the time between two tries.
const roomEvery = 250 * ft.Millisecond

// roomWait is a machine's wait for space on its host.
type roomWait struct {
	requests []diskWait  // that found no room, and have not succeeded since
	trouble  SlotTrouble // the machine waits while this is Full
	retry    ft.Time
}

// due is when the requests are to be tried again.
func (w *roomWait) due() ft.Time {
	if !w.trouble.Full {
		return ft.Never
	}
	return w.retry
}

// forget takes a request off the list, because its disk has answered again.
func (w *roomWait) forget(done event.DiskDone) {
	w.requests = slices.DeleteFunc(w.requests, func(q diskWait) bool { return q.slot == done.Device && q.id == done.ID })
}

// noteFull has the machine wait for a request that found no room.
func (r *primary) noteFull(done event.DiskDone) {
	w := &r.failures.room
	w.requests, w.retry = append(w.requests, diskWait{slot: done.Device, id: done.ID}), r.now+roomEvery
	if w.trouble.Full {
		return
	}
	text := fmt.Sprintf("the VM is paused because there is no space for the disk in slot %d%s", done.Device, r.fault(done.Device))
	w.trouble, r.pace.held = SlotTrouble{Slot: int(done.Device), Text: text, Full: true}, r.now
	r.report(Event{Kind: report.DiskFailed, Text: text + "; free some space there, and the VM continues by itself"})
}

// awaitsRoom reports whether the machine must stay paused for space. Meanwhile it gets no inputs but the answers of its disks.
func (r *primary) awaitsRoom() bool {
	f := &r.failures
	if !f.room.trouble.Full || f.needsOperator {
		return false
	}
	r.takeFinished()
	r.pollDisks()
	r.act()
	switch {
	case f.needsOperator:
	case len(f.broken) == 0 && len(f.room.requests) == 0:
		r.unpause()
		r.report(Event{Kind: report.Operated, Text: "the VM continues: its disks have space again"})
		return false
	case r.now < f.room.retry:
	case slices.ContainsFunc(f.broken, func(b brokenRequest) bool { return b.old }): // all are tried together, to keep their order
		f.room.retry = r.now + roomEvery
	default:
		broken := f.broken
		f.broken, f.room.retry = nil, r.now+roomEvery
		slices.SortFunc(broken, func(a, b brokenRequest) int { return cmp.Compare(a.ID, b.ID) })
		for _, b := range broken {
			r.again(b)
		}
	}
	return true
}
