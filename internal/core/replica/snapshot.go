// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"fmt"

	"tandem/internal/core/ft"
	"tandem/internal/core/migrate"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// A snapshot is the machine at one step and its disks at the same one (design §1). The
// backup takes it, and the primary runs on:
//
//	primary                                            backup
//	Snapshot is logged: here is the step           ──► the state is taken there; pages leave as
//	shared disks are frozen (DiskFreeze), behind       they were, while the log is executed
//	what was begun before and before all else          its own disks are frozen
//	Frozen is logged                               ──► all disks are copied as they were
//
// What the machine has asked of a disk and was not told the end of is pending in its state,
// and is begun again by whoever starts from it, as at a failover (paper §3.4): so it does
// not matter whether the frozen disk has it already.
//
// A VM without a backup does the same by itself. If anything fails, or the pair changes, the
// snapshot is given up and nothing else.

// snapshotBacklog is how many bytes of a machine wait to be written at most.
const snapshotBacklog = 16 << 20

// Snapshot is one that this copy takes, or the last one that it took.
type Snapshot struct {
	Number uint64 // 0: there was none
	Under  bool   // it is being taken
	Name   string // by which it is known, once it is whole
	Err    error  // why it was given up
}

// taking is the work on a Snapshot.
type taking struct {
	Snapshot
	memory *machine.Saving // nil once it is whole
	kept   world.Snapshot
	frozen bool    // the primary has frozen the shared disks
	disks  bool    // they are being copied
	ended  bool    // there is no more to hand on
	rest   ft.Time // until then the machine runs: what is handed on takes a fifth of its time
	paused bool    // it does not run before its memory is saved
	began  ft.Time
}

// freezing counts the disks that this copy freezes.
type freezing struct {
	number uint64
	left   int
	err    error
}

// Snapshot returns how the newest snapshot goes that this copy takes.
func (r *Replica) Snapshot() Snapshot { return r.taking.Snapshot }

// TakeSnapshot begins a snapshot with a number that no other has, which the backup takes if
// there is one. Snapshot tells of it, at the copy that takes it.
func (r *Replica) TakeSnapshot(number uint64) error {
	p, err := r.running()
	if err != nil {
		return err
	}
	alone := p.ft.State() == ft.Solo
	switch {
	case number == 0 || number > maxSnapshot:
		return refused("a snapshot's number must be a time in milliseconds")
	case p.ft.Cloning() || !p.ft.Steady():
		return refused("a backup is being created or was just lost (%v): try again in a moment", p.ft.State())
	case p.taking.Under || p.freezing.left > 0:
		return refused("a snapshot is being taken: try again when it has finished")
	case p.mover.moving.Phase != report.NotMoving:
		return refused("the disk in slot %d is being moved: try again when the move has finished", p.mover.moving.Slot)
	case p.failures.stopped:
		return p.failures.refusal()
	}
	p.control(event.Snapshot, number)
	if alone {
		p.beginTaking(number)
		p.taking.paused = kindOf(p.m).pausesForSnapshot
	}
	p.freezeDisks(number, func(own bool) bool { return alone || !own })
	return nil
}

// beginTaking takes the state of the machine as it is.
func (r *Replica) beginTaking(number uint64) {
	r.giveUpSnapshot("another snapshot was requested")
	r.archiver.giveUpBase("a snapshot is being taken")
	r.taking = taking{Snapshot: Snapshot{Number: number, Under: true}, began: r.clock()}
	memory, err := r.m.StartSaving()
	if err != nil {
		r.endTaking("", err)
		return
	}
	r.taking.memory, r.taking.kept = memory, r.w.Site.Snapshot(number)
	if flash := r.m.Variables(); flash != nil {
		r.taking.kept.Variables(flash)
	}
	r.report(Event{Kind: report.Operated, Text: "a snapshot of the VM is being taken"})
}

// freezeDisks has disks keep what they hold.
func (r *Replica) freezeDisks(number uint64, which func(own bool) bool) {
	r.freezing = freezing{number: number}
	for i, d := range r.m.Config().Devices {
		if disk := r.devices.Disks[i]; isDisk(d) && !d.ReadOnly && disk != nil && which(d.Disk.Own()) {
			r.freezing.left++
			disk.Submit(event.DiskRequest{Device: event.DeviceID(i), ID: forFreeze.number(number), Op: event.DiskFreeze, Length: disk.Size()})
		}
	}
	r.allFrozen()
}

func isDisk(d machine.Device) bool { return d.Kind == machine.DiskDevice && d.Capacity > 0 }

// froze takes the end of a DiskFreeze.
func (r *Replica) froze(done event.DiskDone) {
	f := &r.freezing
	if done.ID != forFreeze.number(f.number) || f.left == 0 {
		return
	}
	f.left--
	switch done.Status {
	case event.DiskOK:
	case event.DiskUnsupported:
		f.err = fmt.Errorf("the server of the disk in slot %d does not support snapshots: serve the disk with this release of tandem store", done.Device)
	default:
		f.err = fmt.Errorf("the disk in slot %d could not be frozen for the snapshot: check the free space next to it, and its store's log", done.Device)
	}
	r.allFrozen()
}

// allFrozen goes on when no disk is left to be frozen.
func (r *Replica) allFrozen() {
	if r.freezing.left == 0 {
		r.role.frozen(r.freezing.err)
	}
}

func (r *primary) frozen(err error) {
	if err != nil {
		r.report(Event{Kind: report.Trouble, Text: "snapshot: " + err.Error()})
		r.control(event.Frozen, 0)
		r.endTaking("", err)
		return
	}
	r.control(event.Frozen, r.freezing.number)
	r.taking.frozen = r.taking.Under
}

func (r *backup) frozen(err error) {
	if err != nil {
		r.endTaking("", err)
	}
}

// heedSnapshot sees Snapshot and Frozen on a backup, when they were applied.
func (r *backup) heedSnapshot(c event.Control) {
	switch t := &r.taking; {
	case c.Op == event.Snapshot:
		r.beginTaking(c.Arg)
		r.freezeDisks(c.Arg, func(own bool) bool { return own })
		if r.ft.State() != ft.Replaying { // nobody is left who could say Frozen
			r.giveUpSnapshot(goesOnHere)
		}
	case !t.Under:
	case c.Arg != t.Number:
		r.endTaking("", errors.New("a shared disk could not be frozen for the snapshot: the primary's events have the reason"))
	default:
		t.frozen = true
	}
}

// keepSnapshot hands on what is due of a snapshot. The machine may run afterwards, unless
// still is set: it has saved as much as may be. due is when there is more to do.
func (r *Replica) keepSnapshot() (still bool, due ft.Time) {
	t := &r.taking
	if !t.Under {
		return false, ft.Never
	}
	if name, err, ok := t.kept.Poll(); ok {
		r.endTaking(name, err)
		return false, ft.Never
	}
	if t.frozen && r.freezing.left == 0 && !t.disks {
		t.disks = true
		for i, d := range r.m.Config().Devices {
			if isDisk(d) {
				t.kept.Disk(event.DeviceID(i), r.devices.Disks[i], forFreeze.number(t.Number))
			}
		}
	}
	due = ft.Never // the world wakes us when there is room, or the end
	switch hurry := t.memory != nil && t.memory.Saved() >= migrate.MaxSaved/2; {
	case t.memory == nil || t.kept.Backlog() >= snapshotBacklog:
	case r.now < t.rest && !hurry:
		due = t.rest
	default:
		began := r.clock()
		piece, more := t.memory.Next()
		if len(piece) > 0 {
			t.kept.Write(piece)
		}
		if !more {
			t.memory.End()
			t.memory = nil
		}
		r.now = r.clock()
		if t.rest = r.now; !t.paused {
			t.rest += 4 * (r.now - began)
		}
		due = t.rest
	}
	if t.memory == nil && t.disks && !t.ended {
		t.ended = true
		t.kept.End()
	}
	return t.memory != nil && t.memory.Saved() >= migrate.MaxSaved, due
}

// goesOnHere is why a backup gives a snapshot up that has lost its primary.
const goesOnHere = "this copy is taking over from the primary"

// giveUpSnapshot ends one that is being taken, for what matters more.
func (r *Replica) giveUpSnapshot(why string) {
	if r.taking.Under {
		r.endTaking("", errors.New(why+": try again"))
	}
	r.freezing = freezing{}
}

func (r *Replica) endTaking(name string, err error) {
	t := &r.taking
	if !t.Under {
		return
	}
	if t.memory != nil {
		t.memory.End()
	}
	text := fmt.Sprintf("the snapshot %s is complete, after %.1f s", name, float64(r.clock()-t.began)/float64(ft.Second))
	if err != nil {
		text = fmt.Sprintf("the snapshot was aborted: %v", err)
		if t.kept != nil {
			t.kept.Cancel()
		}
	}
	r.taking = taking{Snapshot: Snapshot{Number: t.Number, Name: name, Err: err}}
	r.report(Event{Kind: report.Operated, Text: text})
}
