// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/hardware"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nbd"
	"tandem/internal/host/site"
)

// Drives attaches, detaches, resizes and moves a VM's disks.
type Drives struct {
	records *records.Records
	relay   *relay.Relay
	filler  *Filler
	changer *hardware.Changer
}

// NewDrives connects a Drives to the parts that it uses.
func NewDrives(rc *records.Records, rl *relay.Relay, filler *Filler, changer *hardware.Changer) *Drives {
	dr := &Drives{records: rc, relay: rl, filler: filler, changer: changer}
	filler.tasks.Register(client.TaskDiskMove, tasks.Kind{Role: client.Operate, Portable: true, New: func() tasks.Work { return &diskMoving{drives: dr} }})
	return dr
}

// change applies a change to a VM's disks, unless a create, clone or restore is still writing them.
func (dr *Drives) change(ctx context.Context, name string, plan hardware.Plan) (client.VM, error) {
	return dr.changer.Change(ctx, name, func(s *registry.Snapshot, v client.VM) (client.HardwareChange, error) {
		if err := observe.NotFilling(s, v); err != nil {
			return client.HardwareChange{}, err
		}
		return plan(s, v)
	})
}

// Resize enlarges a disk.
func (dr *Drives) Resize(ctx context.Context, name string, q client.ResizeRequest) (client.VM, error) {
	return dr.change(ctx, name, func(_ *registry.Snapshot, v client.VM) (client.HardwareChange, error) {
		disk, err := specs.DiskIn(v, q.Slot)
		switch {
		case err != nil, !site.IsReplicated(disk.Address()):
		case q.Bytes < v.Spec.Sizes[q.Slot]:
			err = api.Refuse("disk %d of %s has %d MiB and cannot shrink, because the guest may have data beyond %d MiB", q.Slot, v.Name, v.Spec.Sizes[q.Slot]>>20, q.Bytes>>20)
		default:
			err = specs.CheckReplicatedSize(q.Bytes)
		}
		return client.HardwareChange{Kind: client.ChangeResize, Slot: q.Slot, Disk: disk, Bytes: q.Bytes}, err
	})
}

// Attach puts a disk into an empty drive.
func (dr *Drives) Attach(ctx context.Context, name string, q client.AttachRequest) (client.VM, error) {
	return dr.change(ctx, name, func(s *registry.Snapshot, v client.VM) (c client.HardwareChange, err error) {
		c = client.HardwareChange{Kind: client.ChangeAttach, Disk: q.Disk}
		if err := checkAttach(q); err != nil {
			return c, err
		}
		if c.Slot, err = emptyDrive(v, q); err != nil {
			return c, err
		}
		if vmspec.IsReplicated(q.Disk) {
			return planReplicated(s, v, c, q.Bytes)
		}
		c.Returned = stores.OwnedBy(ctx, s, v.Name, string(q.Disk))
		if err := stores.Acquire(ctx, s, v.Name, q.Disk); err != nil {
			return c, err
		}
		c.Bytes, err = stores.SizeAt(ctx, string(q.Disk))
		return c, err
	})
}

func checkAttach(q client.AttachRequest) error {
	if err := vmspec.CheckSize(client.Spec{Disks: []client.Disk{q.Disk}}, client.Spec{}); err != nil {
		return api.Refuse("%w", err)
	}
	if q.Disk.Bus() != "" {
		return api.Refuse("disk %s: an attached disk gets the bus of its drive: leave out bus=", q.Disk)
	}
	if vmspec.IsReplicated(q.Disk) {
		if err := vmspec.CheckDisk(q.Disk); err != nil {
			return api.Refuse("%w", err)
		}
	} else if err := specs.CheckPlace(q.Disk); err != nil {
		return err
	}
	if q.Bytes != 0 && q.Disk.Address() != vmspec.Replicated {
		return api.Refuse("disk %s already has a size: omit the size", q.Disk)
	}
	return nil
}

// emptyDrive returns the slot that a disk goes into.
func emptyDrive(v client.VM, q client.AttachRequest) (int, error) {
	slot := slices.IndexFunc(v.Spec.Disks, client.Disk.IsEmpty)
	if q.Slot != nil {
		slot = *q.Slot
	}
	switch old, err := specs.DiskIn(v, slot); {
	case q.Slot == nil && slot < 0:
		return 0, api.Refuse("%s has no empty drive: detach a disk, or create the VM again with more --drives", v.Name)
	case err != nil:
		return 0, err
	case !old.IsEmpty():
		return 0, api.Refuse("disk %d of %s is %s: detach that disk first, or choose an empty drive", slot, v.Name, old)
	case slices.ContainsFunc(v.Spec.Disks, func(d client.Disk) bool { return specs.PlaceOf(d) == specs.PlaceOf(q.Disk) }):
		return 0, api.Refuse("%s has the disk %s already", v.Name, q.Disk)
	}
	return slot, nil
}

// Detach takes a disk out of its drive.
func (dr *Drives) Detach(ctx context.Context, name string, q client.DetachRequest) (client.VM, error) {
	return dr.change(ctx, name, func(s *registry.Snapshot, v client.VM) (client.HardwareChange, error) {
		disk, err := specs.DiskIn(v, q.Slot)
		switch {
		case err != nil:
		case disk.IsEmpty():
			err = api.Refuse("drive %d of %s is empty", q.Slot, v.Name)
		default:
			err = checkDetach(s, v, disk.Address())
		}
		if err == nil {
			err = api.Gate(ctx, dr.lossOfDetach(ctx, s, v, q.Slot)...)
		}
		return client.HardwareChange{Kind: client.ChangeDetach, Slot: q.Slot, Disk: disk}, err
	})
}

// Prepare implements hardware.Prepare.
func (fl *Filler) Prepare(ctx context.Context, s *registry.Snapshot, v client.VM, c client.HardwareChange, primary string) error {
	disk := c.Disk.Address()
	switch {
	case c.Kind == client.ChangeAttach && site.IsReplicated(disk):
		return fl.prepareReplicated(ctx, s, v, c, primary)
	case c.Kind != client.ChangeResize, primary != "", site.IsReplicated(disk): // each copy grows when it is opened
		return nil
	case !nbd.IsURL(disk):
		return api.Refuse("%s is not running: start it, because only its primary can find the new size of %s", v.Name, disk)
	}
	if err := nbd.Grow(ctx, disk, c.Bytes); err != nil {
		return api.Refuse("%w", err)
	}
	return nil
}
