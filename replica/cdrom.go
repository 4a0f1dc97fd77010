// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/machine/event"
	"tandem/world"
)

// A disc is changed as a disk is attached (medium.go), with one Medium entry. The CD-ROM drive need
// not be empty or idle for that: the machine gives up the read that it has in flight.

// InsertDisc puts an ISO image into the CD-ROM drive, in place of the one that is there. Operation
// tells what came of it.
func (r *Replica) InsertDisc(name string) error {
	p, slot, err := r.cdrom()
	switch source := world.DiscPrefix + name; {
	case err != nil:
		return err
	case name == "" || !isAddress(source):
		return refused("%q is not the name of a file: give the path of an ISO image", name)
	default:
		return p.beginInserting(slot, source)
	}
}

// EjectDisc empties the CD-ROM drive, even if the guest has locked it.
func (r *Replica) EjectDisc() error {
	p, slot, err := r.cdrom()
	if err == nil && p.m.Config().Devices[slot].Capacity > 0 {
		p.rouse(true)
		p.eject(slot)
	}
	return err
}

// cdrom finds the CD-ROM drive of a VM whose disc can be changed now.
func (r *Replica) cdrom() (*primary, event.DeviceID, error) {
	p, err := r.running()
	if err != nil {
		return nil, 0, err
	}
	slot, ok := p.m.Config().CDROM()
	switch {
	case !ok:
		err = refused("the VM has no CD-ROM drive: start it with --cdrom FILE or --cdrom empty")
	case p.ft.Cloning():
		err = refused("a new backup is being created: try again when it is ready")
	case p.failures.stopped:
		err = refused("the VM is paused at a disk error: continue it first, with 'resume' or 'report'")
	}
	return p, slot, err
}
