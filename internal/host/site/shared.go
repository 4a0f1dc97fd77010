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

// openShared opens a disk for an epoch, and returns when older ones are fenced.
func (s *Site) openShared(disk string, slot Slot, epoch event.Epoch) (world.Disk, error) {
	o := volume.Match(volume.Of(disk), opening{s, slot, epoch})
	return o.v, o.err
}

// opening opens each kind of volume.
type opening struct {
	*Site
	slot  Slot
	epoch event.Epoch
}

type opened = result[world.Disk]

func openedAs[D world.Disk](d D, err error) opened {
	if err != nil {
		return opened{err: err}
	}
	return opened{v: d}
}

func (o opening) Empty() opened { return o.File(volume.File{Path: volume.Empty{}.Address()}) }

func (o opening) Replicated(v volume.Replicated) opened {
	return openedAs(o.openReplicated(v.Address(), o.slot.Size))
}

func (o opening) Store(v volume.Store) opened {
	d, err := nbd.DialAs(context.Background(), o.withLent(v.URL), o.userFor(o.slot), o.epoch, o.cfg.Wake)
	if err == nil {
		o.shared.opened(v.Address(), d.Advance)
	}
	return openedAs(d, err)
}

func (o opening) Device(v volume.Device) opened {
	options := o.slot.options()
	options.Direct, options.Shared = true, true
	if o.epoch > 0 {
		options.Key = filedisk.NewKey(o.cfg.VM, o.epoch)
	}
	d, err := filedisk.Open(v.Path, options, o.cfg.Wake)
	if err == nil {
		o.shared.opened(v.Address(), func(next event.Epoch) error { return d.Reserve(filedisk.NewKey(o.cfg.VM, next)) })
	}
	return openedAs(d, err)
}

func (o opening) File(v volume.File) opened {
	switch {
	case o.epoch == 0:
		return openedAs(filedisk.Open(v.Path, o.slot.options(), o.cfg.Wake))
	case o.slot.ReadOnly:
		return openedAs(o.openConstant(v.Path, o.slot))
	}
	return opened{err: fmt.Errorf("disk %s: a file can't be the shared disk of a protected VM, even on a shared file system, because nothing could fence an old primary from it. "+
		"Serve it with tandem store and give its nbd:// address, or give each copy its own disk with mode=replicated. "+
		"For a block device with persistent reservations, use block:DEVICE", v.Path)}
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
	o := volume.Match(volume.Of(disk), reading{s})
	return o.v, o.err
}

// reading opens each kind of shared volume for reading.
type reading struct{ site *Site }

func (r reading) Empty() opened                         { return notShared(volume.Empty{}) }
func (r reading) File(v volume.File) opened             { return notShared(v) }
func (r reading) Replicated(v volume.Replicated) opened { return notShared(v) }

func notShared(v volume.Volume) opened {
	return opened{err: fmt.Errorf("disk %s: give an nbd:// address, so that every host can reach the disk", v.Address())}
}

func (r reading) Store(v volume.Store) opened {
	return openedAs(nbd.DialReader(context.Background(), r.site.withLent(v.URL), r.site.cfg.Wake))
}

func (r reading) Device(v volume.Device) opened {
	return openedAs(filedisk.Open(v.Path, filedisk.Options{ReadOnly: true, Direct: true, Shared: true}, r.site.cfg.Wake))
}
