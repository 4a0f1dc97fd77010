// SPDX-License-Identifier: Apache-2.0

package site

import (
	"context"
	"fmt"

	"tandem/internal/core/world"
	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
)

// Device returns the path of a block device that all hosts reach by one name, and that has persistent reservations.
func Device(disk string) (path string, ok bool) {
	d, ok := volume.Of(disk).(volume.Device)
	return d.Path, ok
}

// IsShared reports whether a disk's address is one that any host could reach.
func IsShared(disk string) bool {
	v := volume.Of(disk)
	return v != nil && !v.Forks()
}

// openShared opens a disk for an epoch, and returns when older ones are fenced.
func (s *Site) openShared(disk string, slot Slot, epoch event.Epoch) (world.Disk, error) {
	o := slot.options()
	switch v := volume.Of(disk).(type) {
	case volume.Replicated:
		return s.openReplicated(disk, slot.Size)
	case volume.Store:
		d, err := nbd.DialAs(context.Background(), s.withLent(v.URL), s.userFor(slot), epoch, s.cfg.Wake)
		if err != nil {
			return nil, err
		}
		s.shared.opened(disk, d.Advance)
		return d, nil
	case volume.Device:
		o.Direct, o.Shared = true, true
		if epoch > 0 {
			o.Key = filedisk.NewKey(s.cfg.VM, epoch)
		}
		d, err := filedisk.Open(v.Path, o, s.cfg.Wake)
		if err != nil {
			return nil, err
		}
		s.shared.opened(disk, func(next event.Epoch) error { return d.Reserve(filedisk.NewKey(s.cfg.VM, next)) })
		return d, nil
	}
	if epoch > 0 && slot.ReadOnly {
		return s.openConstant(disk, slot)
	}
	if epoch > 0 {
		return nil, fmt.Errorf("disk %s: a file can't be the shared disk of a protected VM, even on a shared file system, because nothing could fence an old primary from it. "+
			"Serve it with tandem store and give its nbd:// address, or give each copy its own disk with mode=replicated. "+
			"For a block device with persistent reservations, use block:DEVICE", disk)
	}
	return openFile(disk, o, s.cfg.Wake)
}

func openFile(path string, o filedisk.Options, wake func()) (world.Disk, error) {
	d, err := filedisk.Open(path, o, wake)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// openReader opens a shared disk in order to read only, whatever epoch has it.
func (s *Site) openReader(disk string) (world.Disk, error) {
	if device, ok := Device(disk); ok {
		return openFile(device, filedisk.Options{ReadOnly: true, Direct: true, Shared: true}, s.cfg.Wake)
	}
	d, err := nbd.DialReader(context.Background(), s.withLent(disk), s.cfg.Wake)
	if err != nil {
		return nil, err
	}
	return d, nil
}
