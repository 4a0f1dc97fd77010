// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/core/world/overlap"
	"tandem/internal/machine/event"
)

// An error of a disk is told to the guest, or the machine stops until the operator has
// seen to the disk (Config.StopOnDiskError). The pair is not touched by either: a
// machine that stops writes no log, and its backup waits with it. If the primary is
// lost meanwhile its backup goes on, begins the request again, and stops too if that
// fails. A disk that is full always stops the machine (diskfull.go).
//
// What is tried again must keep its place in the order (§3.4): a later request that
// overlaps it, and was in the disk's hands already, has run too early and is run again
// behind it; one that was not waits.

// failures are the requests that failed and of which the guest doesn't know.
type failures struct {
	broken  []brokenRequest
	stopped bool // the machine, until these have succeeded or the guest is told
	told    [len(world.Devices{}.Disks)]diskTrouble
	used    [len(world.Devices{}.Disks)]ft.Time // when a disk last did something for the guest

	needsOperator bool // one has failed for another reason than a lack of space
	room          roomWait
}

// diskTrouble is what the guest was told of a disk.
type diskTrouble struct {
	text      string
	last, due ft.Time // the last error; when an operator is told again
}

// troubleTime is how long an error counts as news, and as the disk's state.
const troubleTime = 60 * ft.Second

// brokenRequest is one that failed, or is to run again behind one that did.
type brokenRequest struct {
	event.DiskRequest
	old  bool // the disk has yet to answer what it was asked first
	done event.DiskDone
}

// keepsError reports whether a completion is kept from the guest.
func (r *primary) keepsError(done event.DiskDone) bool {
	r.failures.used[done.Device] = r.now
	for i := range r.failures.broken {
		b := &r.failures.broken[i]
		if !b.old || b.Device != done.Device || b.ID != done.ID {
			continue
		}
		if b.old, b.done = false, done; !r.failures.stopped { // the operator has resumed already
			again := *b
			r.failures.broken = slices.Delete(r.failures.broken, i, i+1)
			r.again(again)
		}
		return true
	}
	r.failures.room.forget(done)
	if done.Status != event.DiskIOError || !done.Full && !r.cfg.StopOnDiskError {
		r.noteError(done)
		return false
	}
	first := len(r.failures.broken)
	found := false
	for _, q := range r.m.PendingDisk() {
		switch {
		case q.Device != done.Device:
		case q.ID == done.ID:
			found = true
			r.failures.broken = append(r.failures.broken, brokenRequest{DiskRequest: q, done: done})
			r.noteStop(q, done)
		case found && r.failures.before(q, first) && r.inHand(q):
			r.failures.broken = append(r.failures.broken, brokenRequest{DiskRequest: q, old: true})
		}
	}
	return true
}

// noteStop says what the machine has stopped for.
func (r *primary) noteStop(q event.DiskRequest, done event.DiskDone) {
	if r.failures.stopped = true; done.Full {
		r.noteFull(done)
		return
	}
	r.failures.needsOperator = true
	r.report(Event{Kind: report.DiskFailed, Text: fmt.Sprintf("the disk in slot %d failed to %s: the VM is paused; fix the disk, then use 'resume' to retry, or 'report' to pass the error to the guest",
		q.Device, (&operation{DiskRequest: q}).what())})
}

// noteError tells the operator of an error that the guest gets, once in a while: a broken
// disk fails a lot.
func (r *primary) noteError(done event.DiskDone) {
	if done.Status != event.DiskIOError {
		return
	}
	what := "work"
	for _, q := range r.m.PendingDisk() {
		if q.Device == done.Device && q.ID == done.ID {
			what = (&operation{DiskRequest: q}).what()
		}
	}
	t := &r.failures.told[done.Device]
	t.last, t.text = r.now, fmt.Sprintf("the disk in slot %d failed to %s%s", done.Device, what, r.fault(done.Device))
	if r.now >= t.due {
		t.due = r.now + troubleTime
		r.report(Event{Kind: report.DiskFailed, Text: t.text + "; the error is passed to the guest"})
	}
}

// fault is why a disk failed, if it knows.
func (r *leader) fault(slot event.DeviceID) string {
	if d, ok := r.devices.Disks[slot].(interface{ Fault() string }); ok && d.Fault() != "" {
		return ": " + d.Fault()
	}
	return ""
}

// SlotTrouble is what is wrong with the disk in a slot.
type SlotTrouble struct {
	Slot int
	Text string
	Full bool // the machine is paused until its host has space for the disk
}

// DiskTrouble says what failed on a disk within the last minute, or which disk hangs or is full; empty if all is well.
func (r *Replica) DiskTrouble() SlotTrouble {
	if t := r.primary().failures.room.trouble; t.Full {
		return t
	}
	for slot, t := range r.primary().failures.told {
		if t.text != "" && r.now < t.last+troubleTime {
			return SlotTrouble{Slot: slot, Text: t.text}
		}
	}
	return r.primary().hungDisk()
}

// before reports whether a request overlaps one of those that failed, from a place in
// their list on.
func (f *failures) before(q event.DiskRequest, from int) bool {
	for _, b := range f.broken[from:] {
		if b.Device == q.Device && b.ID != q.ID && overlap.Conflict(b.DiskRequest, q) {
			return true
		}
	}
	return false
}

// inHand reports whether the disk was given a pending request, and is not known as
// broken.
func (r *primary) inHand(q event.DiskRequest) bool {
	for _, b := range r.failures.broken {
		if b.Device == q.Device && b.ID == q.ID {
			return false
		}
	}
	for _, p := range r.gate.parked {
		if p.Device == q.Device && p.ID == q.ID {
			return false
		}
	}
	for _, o := range r.held {
		if h, ok := o.Body.(event.DiskRequest); ok && h.Device == q.Device && h.ID == q.ID {
			return false
		}
	}
	return true
}

func (r *primary) again(b brokenRequest) {
	b.ID = r.guestID(b.ID)
	r.devices.Disks[b.Device].Submit(b.DiskRequest)
}

// Paused says why the machine stands still for the operator or for a disk; empty if it doesn't.
func (r *Replica) Paused() string {
	f := &r.primary().failures
	if !f.needsOperator || len(f.broken) == 0 {
		return cmp.Or(f.room.trouble.Text, r.primary().diskWaits.paused)
	}
	return fmt.Sprintf("the disk in slot %d failed: fix it, then use 'resume' or 'report'", f.broken[0].Device)
}

// Resume begins again what failed, and lets the machine go on.
func (r *Replica) Resume() error {
	p, broken, err := r.takeBroken()
	if err != nil {
		return err
	}
	for _, b := range broken {
		if b.old {
			p.failures.broken = append(p.failures.broken, b)
		} else {
			p.again(b)
		}
	}
	p.report(Event{Kind: report.Operated, Text: "the VM continues: the failed disk requests are retried"})
	return nil
}

// ReportDiskErrors tells the guest what failed, and lets the machine go on.
func (r *Replica) ReportDiskErrors() error {
	p, broken, err := r.takeBroken()
	if err != nil {
		return err
	}
	for _, b := range broken {
		if !b.old {
			p.finish(b.done)
		}
	}
	p.report(Event{Kind: report.Operated, Text: "the VM continues: the disk errors are passed to the guest"})
	p.act()
	return nil
}

func (r *Replica) takeBroken() (*primary, []brokenRequest, error) {
	p, err := r.operable()
	if err != nil {
		return nil, nil, err
	}
	if !p.failures.stopped {
		return nil, nil, refused("no disk has failed: the VM is not paused")
	}
	broken := p.failures.broken
	p.unpause()
	return p, broken, nil
}

// refusal is the answer to an operation that needs a machine that runs.
func (f *failures) refusal() error {
	if !f.needsOperator {
		return refused("the VM is paused because there is no space for a disk: free some first")
	}
	return refused("the VM is paused at a disk error: continue it first, with 'resume' or 'report'")
}

// unpause forgets what the machine has stopped for.
func (r *primary) unpause() {
	f := &r.failures
	f.broken, f.stopped, f.needsOperator, f.room = nil, false, false, roomWait{}
	if r.diskWaits.paused == "" {
		r.pace.held = 0
	}
}
