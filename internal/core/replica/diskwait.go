// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// A virtio driver waits for its disk for ever. The drivers of NVMe and SATA time out, typically after 30 s, reset their
// controller a few times, and then fail every request until the guest reboots. So the machine is paused before the
// first timeout, and continues when those disks have answered all requests.
// Its clock stands still meanwhile and then jumps forward once, which its watchdog tolerates.

const (
	// diskWaitLimit is how long a request to such a disk may take before the machine is paused.
	diskWaitLimit = 8 * ft.Second
	// diskWaitEvery is the time between two looks at the requests.
	diskWaitEvery = 250 * ft.Millisecond
)

// diskWaits follows the requests for which a driver has a timeout.
type diskWaits struct {
	slots   uint32 // of the disks with such drivers, as bits
	due     ft.Time
	pending []diskWait
	paused  string // why the machine is; empty if it runs
}

type diskWait struct {
	slot  event.DeviceID
	id    uint64
	since ft.Time
}

func newDiskWaits(devices []machine.Device) (w diskWaits) {
	for slot, d := range devices {
		if d.Kind == machine.DiskDevice && d.Model != machine.Virtio {
			w.slots |= 1 << slot
		}
	}
	return w
}

// observe takes the requests that the guest waits for now.
func (w *diskWaits) observe(now ft.Time, requests []event.DiskRequest) {
	before := w.pending
	w.pending, w.due = nil, now+diskWaitEvery
	for _, q := range requests {
		if i := slices.IndexFunc(before, func(b diskWait) bool { return b.slot == q.Device && b.id == q.ID }); i >= 0 {
			w.pending = append(w.pending, before[i])
		} else if w.slots>>q.Device&1 != 0 {
			w.pending = append(w.pending, diskWait{q.Device, q.ID, now})
		}
	}
}

// next is when to look again while the guest has requests.
func (w *diskWaits) next() ft.Time {
	if w.slots == 0 {
		return ft.Never
	}
	return w.due
}

// awaitsDisks reports whether the machine must stay paused. Meanwhile it gets no inputs but the answers of its disks.
func (r *primary) awaitsDisks() bool {
	w := &r.diskWaits
	if w.paused != "" {
		r.takeFinished()
		r.pollDisks()
		r.act()
	} else if r.now < w.next() {
		return false
	}
	w.observe(r.now, r.m.PendingDisk())
	switch late := slices.IndexFunc(w.pending, func(q diskWait) bool { return r.now-q.since >= diskWaitLimit }); {
	case w.paused == "" && late >= 0:
		w.paused = fmt.Sprintf("the VM is paused until the disk in slot %d answers, because the guest's driver would give up on it", w.pending[late].slot)
		r.pace.held = r.now
		r.report(Event{Kind: report.DiskFailed, Text: w.paused + ": check the drives or the store that hold the disk"})
	case w.paused != "" && len(w.pending) == 0:
		w.paused, r.pace.held = "", 0
		r.report(Event{Kind: report.Operated, Text: "the VM continues: its disks have answered"})
	}
	return w.paused != ""
}
