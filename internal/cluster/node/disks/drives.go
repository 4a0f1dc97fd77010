// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"slices"
	"strings"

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
	"tandem/internal/host/volume"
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
func (dr *Drives) change(ctx context.Context, name string, plan hardware.Plan) (registry.VM, error) {
	return dr.changer.Change(ctx, name, func(s *registry.Snapshot, v registry.VM) (client.HardwareChange, error) {
		if err := observe.CheckNotProvisioning(s, v); err != nil {
			return client.HardwareChange{}, err
		}
		return plan(s, v)
	})
}

// Resize enlarges a disk.
func (dr *Drives) Resize(ctx context.Context, name string, q client.ResizeRequest) (registry.VM, error) {
	return dr.change(ctx, name, func(_ *registry.Snapshot, v registry.VM) (client.HardwareChange, error) {
		disk, err := specs.DiskIn(v, q.Slot)
		switch {
		case err != nil, !disk.IsReplicated():
		case q.Bytes < disk.Size:
			err = api.Refuse("disk %d of %s has %d MiB and cannot shrink, because the guest may have data beyond %d MiB", q.Slot, v.Name, disk.Size>>20, q.Bytes>>20)
		default:
			err = specs.CheckReplicatedSize(q.Bytes)
		}
		return client.HardwareChange{Kind: client.ChangeResize, Slot: q.Slot, Disk: disk.Text(), Bytes: q.Bytes}, err
	})
}

// Attach puts a disk into an empty drive.
func (dr *Drives) Attach(ctx context.Context, name string, q client.AttachRequest) (registry.VM, error) {
	return dr.change(ctx, name, func(s *registry.Snapshot, v registry.VM) (c client.HardwareChange, err error) {
		c = client.HardwareChange{Kind: client.ChangeAttach, Disk: q.Disk}
		disk := volume.Parse(q.Disk)
		if err := checkAttach(disk, q.Bytes); err != nil {
			return c, err
		}
		if c.Slot, err = emptyDrive(v, q); err != nil {
			return c, err
		}
		if disk.IsReplicated() {
			return planReplicated(s, v, c, q.Bytes)
		}
		c.Returned = stores.OwnedBy(ctx, s, v.Name, disk.Address())
		if err := stores.Acquire(ctx, s, v.Name, disk); err != nil {
			return c, err
		}
		if c.Bytes, err = disk.Volume().Measure(ctx); err != nil {
			return c, api.Refuse("%w", err)
		}
		return c, nil
	})
}

func checkAttach(disk volume.Disk, size uint64) error {
	if err := vmspec.CheckSize(client.Spec{Disks: []client.Disk{disk.Text()}}, client.Spec{}); err != nil {
		return api.Refuse("%w", err)
	}
	if disk.Options().Bus != "" {
		return api.Refuse("disk %s: an attached disk gets the bus of its drive: leave out bus=", disk)
	}
	if address, _, _ := strings.Cut(disk.String(), ","); volume.Parse(address).IsReplicated() { // also if an option is unknown
		if err := disk.CheckForCluster(); err != nil {
			return api.Refuse("%w", err)
		}
	} else if err := specs.CheckPlace(disk); err != nil {
		return err
	}
	if size != 0 && !disk.IsNew() {
		return api.Refuse("disk %s already has a size: omit the size", disk)
	}
	return nil
}

// emptyDrive returns the slot that a disk goes into.
func emptyDrive(v registry.VM, q client.AttachRequest) (int, error) {
	slot := slices.IndexFunc(v.Spec.Disks, volume.Disk.IsEmpty)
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
	case slices.ContainsFunc(v.Spec.Disks, volume.Parse(q.Disk).Is):
		return 0, api.Refuse("%s has the disk %s already", v.Name, q.Disk)
	}
	return slot, nil
}

// Detach takes a disk out of its drive.
func (dr *Drives) Detach(ctx context.Context, name string, q client.DetachRequest) (registry.VM, error) {
	return dr.change(ctx, name, func(s *registry.Snapshot, v registry.VM) (client.HardwareChange, error) {
		disk, err := specs.DiskIn(v, q.Slot)
		switch {
		case err != nil:
		case disk.IsEmpty():
			err = api.Refuse("drive %d of %s is empty", q.Slot, v.Name)
		default:
			err = cmp.Or(observe.CheckArrived(s, v), checkDetach(s, v, disk.Address()))
		}
		if err == nil {
			err = api.Gate(ctx, dr.lossOfDetach(ctx, s, v, q.Slot)...)
		}
		return client.HardwareChange{Kind: client.ChangeDetach, Slot: q.Slot, Disk: disk.Text()}, err
	})
}

// Prepare implements hardware.Prepare.
func (fl *Filler) Prepare(ctx context.Context, s *registry.Snapshot, v registry.VM, c client.HardwareChange, primary string) error {
	disk := volume.Parse(c.Disk)
	switch {
	case c.Kind == client.ChangeAttach && disk.IsReplicated():
		return fl.prepareReplicated(ctx, s, v, c, primary)
	case c.Kind != client.ChangeResize, primary != "", disk.IsReplicated(): // each copy grows when it is opened
		return nil
	case !disk.InStore():
		return api.Refuse("%s is not running: start it, because only its primary can find the new size of %s", v.Name, disk)
	}
	if err := nbd.Grow(ctx, disk.Address(), c.Bytes); err != nil {
		return api.Refuse("%w", err)
	}
	return nil
}
