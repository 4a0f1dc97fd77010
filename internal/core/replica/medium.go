// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// An operator puts a disk into an empty drive of a VM that runs, or takes one out (paper
// §3.3, design §6):
//
//	primary                                          backup
//	the disk is opened in the primary's epoch
//	Medium is logged: the guest's driver is told ──► it is noted, for the day this copy goes
//	                                                 live; the same is told to its guest
//
// A drive is a virtio disk of no bytes, which the VM has had since it was made: the board
// does not change. What lies in it is part of the machine's description, so a backup that
// is made later knows of it too.
//
// A replicated disk changes which of the machine's outputs are external, and no entry says that.
// So the backup is dismissed before one is put in or taken out, and the next backup is a clone of
// the changed machine.

// media is the part of a primary that attaches, detaches and resizes disks.
type media struct {
	mediaNeeds
	m     *machine.Machine
	ft    *ft.Primary
	site  world.Site
	disks *[event.MaxSlots]world.Disk
	op    *Operation
	grows *uint64

	inserting drive
	failures  *failures
	lastDone  [event.MaxSlots]event.Seq // the entry that has completed the newest request to each disk
}

// drive is a disk that is being opened, for a drive.
type drive struct {
	slot    event.DeviceID
	source  string
	opening world.Pending[world.Disk]
	disk    world.Disk // once it is open, while the backup is being dismissed
}

// InsertDisk puts the disk at a URL into the empty drive in a slot. Operation tells what
// came of it.
func (r *Replica) InsertDisk(slot event.DeviceID, source string) error {
	p, d, err := r.drive(slot)
	switch {
	case err != nil:
		return err
	case !isAddress(source):
		return notAddress(source)
	case d.Capacity != 0:
		return refused("there is already a disk in slot %d: detach it first, or choose an empty drive", slot)
	case strings.HasPrefix(source, world.DiscPrefix):
		return notAddress(source)
	}
	return p.media.beginInserting(slot, source)
}

func (r *media) beginInserting(slot event.DeviceID, source string) error {
	if r.inserting.opening != nil {
		return refused("the disk from the previous request still does not answer: try again when its store is reachable")
	}
	r.inserting = drive{slot: slot, source: source, opening: r.site.Insert(source, r.ft.Status().Epoch)}
	*r.op = Operation{Name: InsertOperation, Under: true, deadline: r.turnTime() + resizeTime, slot: slot}
	return nil
}

func isAddress(s string) bool {
	return s != "" && len(s) <= event.MaxSource && !strings.ContainsFunc(s, func(c rune) bool { return c < ' ' })
}

func notAddress(s string) error {
	return refused("%q is not a disk address: give a URL like nbd://HOST:PORT/EXPORT", s)
}

// EjectDisk takes the disk out of a slot's drive. Its data stay where they are.
func (r *Replica) EjectDisk(slot event.DeviceID) error {
	p, d, err := r.drive(slot)
	switch {
	case err != nil:
		return err
	case d.Capacity == 0:
		return refused("the drive in slot %d is empty", slot)
	case p.ft.Reads(slot):
		return refused("the backup reads the disk in slot %d itself: remove the backup first", slot)
	}
	if p.media.uses(slot) {
		return inUse(slot)
	}
	if d.Disk.Own() {
		p.op = Operation{Name: EjectOperation, Under: true, deadline: p.now + resizeTime, slot: slot}
		return nil
	}
	p.media.eject(slot)
	return nil
}

// CheckDrive returns nil if the disk at source was attached to a drive, or if source is "" and the drive is empty.
func (r *Replica) CheckDrive(slot event.DeviceID, source string) error {
	_, d, err := r.device(slot)
	if err == nil && (d.Kind != machine.DiskDevice || d.Medium != source || (d.Capacity == 0) != (source == "")) {
		return refused("slot %d holds something else", slot)
	}
	return err
}

func inUse(slot event.DeviceID) error {
	return refused("%w in slot %d right now: unmount it in the guest first", ErrInUse, slot)
}

func (r *media) eject(slot event.DeviceID) {
	r.record(event.Medium{Device: slot})
	r.act()
	if disk := r.disks[slot]; disk != nil {
		disk.Close()
		r.disks[slot] = nil
	}
	r.noteMedium(event.Medium{Device: slot})
}

// pollEjecting takes a replicated disk out once the backup is gone.
func (r *media) pollEjecting() {
	switch slot := r.op.slot; {
	case !r.op.Under || r.op.Name != EjectOperation || r.ending() != nil:
	case r.uses(slot):
		r.endOperation(inUse(slot))
	case r.turnTime() >= r.op.deadline:
		r.endOperation(errors.New("the backup could not be dismissed: check that the cluster has a quorum, then try again"))
	case !r.noteHolders(slot):
	case r.dismissAll("a replicated disk is being detached, and a new backup will be created without it"):
		r.share(slot)
		r.eject(slot)
		r.endOperation(nil)
	}
}

// noteHolders notes the backups whose copies of a disk are complete, and reports whether there is no other to wait for.
// The guest may have been told of flushes that a backup has yet to do. If that backup's drive hangs, it is dropped.
func (r *media) noteHolders(slot event.DeviceID) bool {
	all := true
	for _, f := range r.ft.Followers() {
		switch name := f.Peer().Name; {
		case f.State() != ft.Protected, slices.Contains(r.op.Holders, name):
		case f.Status().Backup.Executed >= r.lastDone[slot]:
			r.op.Holders = append(r.op.Holders, name)
		default:
			all = false
		}
	}
	return all
}

// ErrInUse is wrapped by the refusal to take out a disk that may be idle in a moment.
var ErrInUse = errors.New("the guest uses the disk")

// idleTime is how long a disk has nothing to do before it counts as unmounted.
const idleTime = ft.Second

// uses reports whether the guest has something to do with a disk.
func (r *media) uses(slot event.DeviceID) bool {
	for _, q := range r.m.PendingDisk() {
		if q.Device == slot {
			return true
		}
	}
	last := r.failures.used[slot]
	return last > 0 && r.turnTime() < last+idleTime
}

// drive describes the drive in a slot, whose disk can be another one.
func (r *Replica) drive(slot event.DeviceID) (p *primary, d machine.Device, err error) {
	switch p, d, err = r.device(slot); {
	case err != nil:
	case d.Kind != machine.DiskDevice:
		err = refused("there is no drive in slot %d: a VM has only the drives that it was created with (--disk empty)", slot)
	case d.Disk.Own() && p.tracked[slot].disk == nil:
		err = refused("the disk in slot %d is replicated, and can't be detached", slot)
	case d.ReadOnly:
		err = refused("the drive in slot %d is read-only", slot)
	case p.ft.Cloning():
		err = refused("a new backup is being created: try again when it is ready")
	case p.mover.moving.is(slot):
		err = refused("the disk in slot %d is being moved: try again when the move has finished", slot)
	}
	return p, d, err
}

// inserts reports that a disk is being opened at the operator's wish.
func (r *media) inserts() bool {
	return r.op.Under && r.op.Name == InsertOperation
}

// pollInserting takes the disk that an operator puts into a drive.
func (r *media) pollInserting() {
	in := r.inserting
	if in.opening == nil {
		return
	}
	disk, err, ok := in.disk, error(nil), true
	if disk == nil {
		disk, err, ok = in.opening.Poll()
	}
	if !ok {
		return
	}
	ours := r.inserts() && r.ending() == nil
	if r.inserting.disk = disk; err == nil && ours && world.IsReplicated(in.source) && !r.dismissAll("a replicated disk is being attached, and a new backup will get a copy of it") {
		return
	}
	r.inserting = drive{}
	switch {
	case err == nil && ours && r.ft.Cloning(): // whose machine is described as it was
		err = errors.New("a backup was attached in the meantime: try again when it is ready")
	case err == nil && ours && disk.Size() < sectorSize:
		err = fmt.Errorf("the disk %s has %d bytes, which is less than one sector", in.source, disk.Size())
	}
	if err != nil || !ours {
		if disk != nil {
			disk.Close()
		}
		if ours {
			r.endOperation(err)
		}
		return
	}
	if old := r.disks[in.slot]; old != nil { // of the CD-ROM drive
		old.Close()
	}
	r.disks[in.slot] = disk
	r.wake(true)
	m := event.Medium{Device: in.slot, Capacity: disk.Size() &^ (sectorSize - 1), Source: in.source}
	r.record(m)
	r.act()
	r.site.Note(in.slot, in.source, "") // a later move starts from this address
	if world.IsReplicated(in.source) {
		r.replicate(in.slot)
	}
	r.reportMedium(m)
	r.endOperation(nil)
}

// replicate makes the disk in a slot a replicated one, while there is no backup.
func (r *leader) replicate(slot event.DeviceID) {
	r.archiver.unlogged()
	r.m.SetDiskMode(slot, event.ReplicatedFlush)
	r.track(slot, r.devices.Disks[slot])
}

// share undoes that.
func (r *leader) share(slot event.DeviceID) {
	r.archiver.unlogged()
	r.m.SetDiskMode(slot, event.SharedDisk)
	r.track(slot, nil)
}

const sectorSize = 512

// noteMedium sees a Medium where the disk isn't open: on a backup, when it was applied.
func (r *Replica) noteMedium(m event.Medium) {
	reached := r.w.Site.Note(m.Device, m.Source, m.Mirror)
	if m.Capacity != 0 {
		r.noting = append(r.noting, reached)
	}
	r.reportMedium(m)
}

func (r *Replica) reportMedium(m event.Medium) {
	text := fmt.Sprintf("the drive in slot %d is empty now", m.Device)
	switch name, disc := world.Disc(m.Source); {
	case disc:
		text = "the CD-ROM drive now holds " + name
	case m.Mirror != "":
		text = fmt.Sprintf("the disk in slot %d is now %s, and writes are mirrored to %s", m.Device, m.Source, m.Mirror)
	case m.Capacity != 0:
		text = fmt.Sprintf("the disk in slot %d is %s, %d bytes", m.Device, m.Source, m.Capacity)
	}
	r.report(Event{Kind: report.Operated, Text: text})
}

// noteMedia tells a backup's site what operators have put into drives of the VM, and
// taken out, before this copy was made.
func (r *Replica) noteMedia() {
	for i, d := range r.m.Config().Devices {
		switch slot := event.DeviceID(i); {
		case d.Kind != machine.DiskDevice && d.Kind != machine.CDROMDevice || d.Disk.Own():
		case d.Capacity == 0:
			r.w.Site.Note(slot, "", "")
		case d.Medium != "":
			r.noting = append(r.noting, r.w.Site.Note(slot, d.Medium, d.Mirror))
		}
	}
}

// pollNoting ends a backup that could not go live for a disk that it does not reach. While
// no primary is left there is nobody to leave the VM to.
func (r *Replica) pollNoting() {
	for len(r.noting) > 0 {
		_, err, ok := r.noting[0].Poll()
		if !ok {
			return
		}
		r.noting = r.noting[1:]
		if err == nil {
			continue
		}
		err = fmt.Errorf("a disk that was attached to the VM can't be reached from this host: %w", err)
		if s := r.Status().State; s == ft.Receiving || s == ft.Replaying {
			r.fail(err)
			return
		}
		r.report(Event{Kind: report.Trouble, Text: err.Error()})
	}
}
