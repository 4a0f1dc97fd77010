// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"fmt"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/core/world/mirror"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// # Why does moving a disk take two log entries?
//
// The log and the VM's record cannot change at the same instant, and a VM that lost both copies in between would
// restart from a stale disk. So the first entry makes the live copy write to both disks, then the record changes, and
// the second entry drops the old disk. Each step waits until the backup has acknowledged the entry.

// A shared disk moves to another place while the VM runs, protected or not (design §6):
//
//	           primary                                           backup
//	report.Opening    the new disk is opened in the primary's epoch
//	report.Copying    the old disk is copied there, and what is         goes on with the old disk
//	           written meanwhile (package mirror)
//	report.Noting     Medium with source and mirror is logged ──►       goes on with both
//	Both       acknowledged: the operator changes what
//	           the VM is started with
//	report.Settling   Medium with the source alone is logged  ──►       goes on with the new disk
//	           acknowledged: only the new disk is written to
//
// At each moment whoever goes on, or starts the VM by what its operator has noted, finds
// all that was acknowledged: both disks have it from before the first entry is in the log
// until the second is safe there. Until Noting the move can be given up, and is if this
// copy is lost.
//
// A move converts a disk if one of the two places is a replicated disk. The backup is then dismissed
// before Noting, and no other is let in until the move has ended (see medium.go).

// Move is a disk that moves, or the last one that did.
type Move struct {
	Phase  report.MovePhase
	Slot   event.DeviceID
	Source string // where to
	Copied uint64 // in bytes, of Size
	Size   uint64
	Err    error // why the last one was given up
}

// mover is the part of a primary that moves a disk.
type mover struct {
	moverNeeds
	m     *machine.Machine
	ft    *ft.Primary
	site  world.Site
	disks *[event.MaxSlots]world.Disk

	moving moving
}

// moving is the work on a Move.
type moving struct {
	Move
	opening  world.Pending[world.Disk]
	disk     *mirror.Disk
	entry    event.Seq // of Noting and of Settling
	converts bool      // between shared and replicated
}

// needsSolo reports whether the move is at a stage that no backup could follow.
func (m *moving) needsSolo() bool {
	return m.converts && m.Phase != report.Opening && (m.Phase != report.Copying || m.disk.Copied())
}

// is reports whether the disk in a slot is moving.
func (m *moving) is(slot event.DeviceID) bool { return m.Phase != report.NotMoving && m.Slot == slot }

// Move returns how the newest move goes.
func (r *Replica) Move() Move {
	moving := &r.primary().mover.moving
	m := moving.Move
	if moving.disk != nil {
		if m.Copied, m.Size = moving.disk.Progress(); moving.disk.Phase() != mirror.Copying {
			m.Copied = m.Size
		}
	}
	return m
}

// MoveDisk begins to move the shared disk in a slot to another one, whose contents are
// lost. Move tells how it goes; it stays in the phase Both until SettleDisk.
func (r *Replica) MoveDisk(slot event.DeviceID, source string) error {
	p, d, err := r.disk(slot)
	if err != nil {
		return err
	}
	from := p.w.Site.Medium(slot)
	switch {
	case !isAddress(source):
		return notAddress(source)
	case p.mover.moving.is(slot) && p.mover.moving.Source == source: // asked again
		return nil
	case p.mover.moving.Phase != report.NotMoving:
		return refused("the disk in slot %d is being moved to %s: try again when the move has finished", p.mover.moving.Slot, p.mover.moving.Source)
	case d.Disk.Own() && (p.tracked[slot].disk == nil || world.IsReplicated(source)):
		return refused("the disk in slot %d is replicated: to move one of its copies, create a new backup on another host", slot)
	case d.ReadOnly:
		return refused("the disk in slot %d is read-only: copy it, and start the VM with the copy", slot)
	case p.ft.Reads(slot):
		return refused("the backup reads the disk in slot %d itself: remove the backup first", slot)
	case source == from || source == d.Medium:
		return refused("the disk in slot %d is %s already", slot, source)
	case !isAddress(from):
		return refused("the disk in slot %d has no address: only a disk with an nbd:// address can be moved", slot)
	case p.op.Under:
		return refused("%s is in progress: try again when it has finished", p.op.Name)
	case p.failures.stopped:
		return p.failures.refusal()
	}
	p.mover.moving = moving{Move: Move{Phase: report.Opening, Slot: slot, Source: source, Size: d.Capacity},
		converts: d.Disk.Own() || world.IsReplicated(source), opening: p.w.Site.Insert(source, p.ft.Status().Epoch)}
	return nil
}

// SettleDisk ends a move in the phase Both: whoever starts the VM the next time starts it
// with the new disk.
func (r *Replica) SettleDisk(slot event.DeviceID) error {
	p, err := r.running()
	if err != nil {
		return err
	}
	switch {
	case p.mover.moving.is(slot) && (p.mover.moving.Phase == report.Settling || p.mover.moving.Phase == report.Ending && p.mover.moving.disk.Err() == nil):
		return nil
	case !p.mover.moving.is(slot) || p.mover.moving.Phase != report.BothDisks:
		return refused("the disk in slot %d has not been copied to a new location", slot)
	case p.ft.Cloning():
		return refused("a new backup is being created: try again when it is ready")
	case p.ft.Reads(slot):
		return refused("the backup still reads the disk in slot %d from its old location: remove the backup first", slot)
	}
	p.mover.recordMove("")
	p.mover.moving.Phase = report.Settling
	return nil
}

// CancelMove gives up a move that is not in the phase Both yet.
func (r *Replica) CancelMove() error {
	p, err := r.operable()
	if err != nil {
		return err
	}
	switch p.mover.moving.Phase {
	case report.Opening:
		p.mover.moving.Err = errCancelled // when it answers
	case report.Copying:
		p.mover.moving.disk.GiveUp(errCancelled)
	case report.NotMoving:
		return refused("no disk is being moved")
	default:
		return refused("the disk in slot %d has already been copied: finish the move with 'settle', then move it back", p.mover.moving.Slot)
	}
	return nil
}

var errCancelled = errors.New("the operator cancelled the move")

// pollMoving goes on with a move.
func (r *mover) pollMoving() {
	if r.ending() != nil {
		return
	}
	switch m := &r.moving; m.Phase {
	case report.Opening:
		r.openMoving()
	case report.Copying:
		switch {
		case m.disk.Err() != nil:
			m.Phase = report.Ending
		case m.needsSolo() && !r.dismissAll("a disk is being converted, and a new backup will get it in its new form"):
		case m.disk.Copied() && !r.ft.Cloning() && r.ft.State() != ft.Claiming:
			if m.converts {
				r.share(m.Slot)
			}
			r.recordMove(r.site.Medium(m.Slot))
			m.disk.Begin()
			m.Phase = report.Noting
		}
	case report.Noting:
		if r.ft.Logged() >= m.entry {
			m.Phase = report.BothDisks
		}
	case report.Settling:
		if r.ft.Logged() >= m.entry {
			m.disk.End()
			m.Phase = report.Ending
		}
	case report.Ending:
		if left, other, ok := m.disk.Only(); ok {
			err := m.disk.Err()
			r.disks[m.Slot] = left
			other.Close()
			if err == nil && world.IsReplicated(m.Source) {
				r.replicate(m.Slot)
			}
			r.endMove(err)
		}
	}
}

// openMoving takes the new disk.
func (r *mover) openMoving() {
	m := &r.moving
	disk, err, ok := m.opening.Poll()
	if !ok {
		return
	}
	if err == nil {
		if m.disk, err = mirror.New(r.disks[m.Slot], disk, m.Size); m.Err != nil {
			err = m.Err
		}
		if err != nil {
			disk.Close()
		}
	}
	if err != nil {
		r.endMove(err)
		return
	}
	m.opening, m.Phase = nil, report.Copying
	r.disks[m.Slot] = m.disk
	r.report(Event{Kind: report.Operated, Text: fmt.Sprintf("the disk in slot %d is being copied to %s", m.Slot, m.Source)})
}

// recordMove logs where the disk is.
func (r *mover) recordMove(mirror string) {
	m := event.Medium{Device: r.moving.Slot, Capacity: r.m.Config().Devices[r.moving.Slot].Capacity, Source: r.moving.Source, Mirror: mirror}
	r.record(m)
	r.moving.entry, _ = r.executed()
	r.act()
	r.noteMedium(m)
}

func (r *mover) endMove(err error) {
	text := fmt.Sprintf("the disk in slot %d has moved to %s", r.moving.Slot, r.moving.Source)
	if err != nil {
		text = fmt.Sprintf("the disk in slot %d was not moved: %v", r.moving.Slot, err)
	}
	r.report(Event{Kind: report.Operated, Text: text})
	r.moving = moving{Move: Move{Slot: r.moving.Slot, Source: r.moving.Source, Err: err}}
}

// resumeMoving goes on with a move that was in the phase Both when this copy went live.
func (r *mover) resumeMoving() {
	for i, d := range r.m.Config().Devices {
		if disk, ok := r.disks[i].(*mirror.Disk); ok {
			r.moving = moving{Move: Move{Phase: report.BothDisks, Slot: event.DeviceID(i), Source: d.Medium, Size: d.Capacity}, disk: disk}
		}
	}
}
