// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"fmt"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// A disk becomes larger while the VM runs, protected or not:
//
//	primary                                          backup
//	the disk in the world grows (DiskGrow)
//	Resize is logged: the guest's driver is told ──► its own disk grows, or it asks the
//	                                                 shared one for its size; then the
//	                                                 same is told to its guest
//
// The capacity never exceeds what is there: if anything fails in between, the disk in
// the world is larger than the guest knows, and the operator asks again. What a backup's
// machine does to the new part comes after the DiskGrow there, for that conflicts with
// all (package overlap).

// resizeTime is how long a disk may take to grow before the operator is told that it does
// not answer.
const resizeTime = 20 * ft.Second

// ResizeDisk makes the disk in a slot larger. Operation tells what came of it.
func (r *Replica) ResizeDisk(slot event.DeviceID, size uint64) error {
	p, d, err := r.disk(slot)
	switch {
	case err != nil:
		return err
	case size%512 != 0 || size > 1<<60:
		return refused("a disk of %d bytes: give a multiple of 512, at most 1 EiB", size)
	case size < d.Capacity:
		return refused("the disk in slot %d has %d bytes, and a disk cannot shrink: the guest may have data beyond byte %d", slot, d.Capacity, size)
	case d.ReadOnly:
		return refused("the disk in slot %d is read-only", slot)
	case p.mover.moving.is(slot):
		return refused("the disk in slot %d is being moved: try again when the move has finished", slot)
	case size == d.Capacity:
		return nil
	case p.ft.Cloning():
		return refused("a new backup's disk is being resynchronized with this one: try again when that has finished")
	case p.failures.stopped:
		return p.failures.refusal()
	}
	p.grow(slot, size)
	p.op = Operation{Name: ResizeOperation, Under: true, deadline: p.now + resizeTime, slot: slot, size: size}
	return nil
}

// resizing reports that a disk is growing at the operator's wish.
func (r *media) resizing() bool {
	return r.op.Under && r.op.Name == ResizeOperation
}

// expire ends an operation whose disk does not answer. If it grows later, nobody minds; if
// it is opened later, it is closed again.
func (r *media) expire() {
	if (r.resizing() || r.inserts()) && r.turnTime() >= r.op.deadline {
		r.endOperation(fmt.Errorf("the disk in slot %d has not answered for %d s: check its store, then try again", r.op.slot, resizeTime/ft.Second))
	}
}

// disk describes the disk in a slot.
func (r *Replica) disk(slot event.DeviceID) (p *primary, d machine.Device, err error) {
	p, d, err = r.device(slot)
	if err == nil && (d.Kind != machine.DiskDevice || r.devices.Disks[slot] == nil) {
		err = refused("there is no disk in slot %d: the VM's first disk is in slot 0", slot)
	}
	return p, d, err
}

// device describes what is in a slot of the VM, which must run.
func (r *Replica) device(slot event.DeviceID) (p *primary, d machine.Device, err error) {
	if p, err = r.running(); err != nil {
		return nil, d, err
	}
	if list := r.m.Config().Devices; int(slot) < len(list) {
		d = list[slot]
	}
	return p, d, nil
}

// grow begins a DiskGrow.
func (r *Replica) grow(slot event.DeviceID, size uint64) {
	r.grows++
	r.devices.Disks[slot].Submit(event.DiskRequest{Device: slot, ID: forGrowth.number(r.grows), Op: event.DiskGrow, Length: size})
}

// grown takes the end of a DiskGrow.
func (r *media) grown(done event.DiskDone) {
	ours := r.resizing() && done.ID == forGrowth.number(*r.grows)
	switch {
	case ours && r.ft.Cloning(): // whose machine is described as it was
		r.endOperation(errors.New("a backup was attached in the meantime: try again when it is ready"))
	case done.Status == event.DiskOK && ours:
		r.wake(true)
		r.control(event.Resize, event.ResizeArg(r.op.slot, r.op.size))
		r.endOperation(nil)
	case done.Status == event.DiskOK:
	case ours && done.Status == event.DiskUnsupported:
		r.endOperation(fmt.Errorf("the disk in slot %d can't be resized remotely: enlarge the device or the export on its own host, and serve it with this release of tandem store; then try again", r.op.slot))
	case ours:
		r.endOperation(fmt.Errorf("the disk in slot %d did not grow: check its host's free space and its store's log", r.op.slot))
	case r.m.Config().Devices[done.Device].Capacity > r.disks[done.Device].Size(): // begun as a backup
		r.report(Event{Kind: report.Trouble, Text: fmt.Sprintf("the disk in slot %d is smaller on this host than the size that the guest sees: enlarge it", done.Device)})
	}
}

// grown takes the end of a DiskGrow: the disk of a backup follows the VM's.
func (r *backup) grown(done event.DiskDone) {
	if done.Status != event.DiskOK {
		r.fail(fmt.Errorf("the disk in slot %d can't grow to the VM's size on this host: free some space or enlarge the disk, then start this backup again", done.Device))
	}
}
