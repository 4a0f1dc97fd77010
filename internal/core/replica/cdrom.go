// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

// A disc is changed as a disk is attached (medium.go), with one Medium entry. The CD-ROM drive need
// not be empty or idle for that: the machine gives up the read that it has in flight.

// InsertDisc puts an ISO image into a CD-ROM drive, in place of the one that is there. The drives are numbered
// from 0. Operation tells what came of it.
func (r *Replica) InsertDisc(drive int, name string) error {
	p, slot, err := r.cdrom(drive)
	switch source := world.DiscPrefix + name; {
	case err != nil:
		return err
	case name == "" || !isAddress(source):
		return refused("%q is not the name of a file: give the path of an ISO image", name)
	default:
		return p.media.beginInserting(slot, source)
	}
}

// EjectDisc empties a CD-ROM drive, even if the guest has locked it.
func (r *Replica) EjectDisc(drive int) error {
	p, slot, err := r.cdrom(drive)
	if err == nil && p.m.Config().Devices[slot].Capacity > 0 {
		p.wake(true)
		p.media.eject(slot)
	}
	return err
}

// cdrom finds a CD-ROM drive of a VM whose disc can be changed now.
func (r *Replica) cdrom(drive int) (*primary, event.DeviceID, error) {
	p, err := r.running()
	if err != nil {
		return nil, 0, err
	}
	slots := p.m.Config().CDROMs()
	switch {
	case len(slots) == 0:
		err = refused("the VM has no CD-ROM drive: start it with --cdrom FILE or --cdrom empty")
	case drive < 0 || drive >= len(slots):
		err = refused("the VM has no CD-ROM drive %d: drive 0 is that of --cdrom, and drive 1 needs --second-cdrom", drive)
	case p.ft.Cloning():
		err = refused("a new backup is being created: try again when it is ready")
	case p.failures.stopped:
		err = p.failures.refusal()
	default:
		return p, slots[drive], nil
	}
	return nil, 0, err
}
