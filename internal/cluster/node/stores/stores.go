// SPDX-License-Identifier: Apache-2.0

// Package stores makes and frees the disks in stores, and keeps two VMs from using one disk.
package stores

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
)

// Two VMs that write to one disk corrupt it. The rule: a writable disk belongs to one VM, unless all its VMs share it on purpose.
// The records say which VM owns a disk, whether that VM runs or not, and a request for an owned disk is refused (package unique). That
// check can't see other clusters. So the store also records an owner (package store, owner.go), and keeps a second VM out.
// Other NBD servers have no such owner, so only the first check protects their disks.

// UsedBy finds a VM other than vm that has a disk, among the VMs for which counts is true.
func UsedBy(ctx context.Context, s *registry.Snapshot, vm string, disk volume.Disk, counts func(registry.VM) bool) (by registry.VM, found bool) {
	if disk.IsEmpty() {
		return by, false
	}
	at := disk.Volume().Location()
	for _, v := range s.VMs {
		if v.Name == vm || !counts(v) {
			continue
		}
		for _, d := range v.AllDisks() {
			if !d.IsEmpty() && !(d.HasManyWriters() && disk.HasManyWriters()) && d.Volume().Location().Is(ctx, at) {
				return v, true
			}
		}
	}
	return by, false
}

// ErrLeaving says that a disk belongs to a VM that is being deleted.
var ErrLeaving = errors.New("which is being deleted: try again in a moment")

// CheckUnused refuses disks that another VM in the records has.
func CheckUnused(ctx context.Context, s *registry.Snapshot, vm string, disks ...volume.Disk) error {
	for _, d := range disks {
		by, used := UsedBy(ctx, s, vm, d, func(registry.VM) bool { return true })
		switch {
		case !used || ReadOnlyDisk(ctx, d):
		case by.Deleted:
			return api.Refuse("disk %s is in use by the VM %s, %w", d, by.Name, ErrLeaving)
		default:
			return api.Refuse("disk %s belongs to the VM %s, and two VMs that write to one disk would corrupt it. Use another disk, or detach it from "+
				"%s first with tandem disk detach. To share a cluster file system, create both VMs with --disk %s,writers=many", d.Address(), by.Name, by.Name, d.Address())
		}
	}
	return nil
}

// ReadOnlyDisk reports whether nobody can write to an export, as is usual for an installation image.
func ReadOnlyDisk(ctx context.Context, disk volume.Disk) bool {
	if !disk.InStore() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	is, err := nbd.IsReadOnly(ctx, disk.Address())
	return err == nil && is
}

// storeTime is how long a store may take to describe a disk.
const storeTime = 5 * time.Second

// release asks a store to free a disk that no VM in the records has. The store may still reserve it for a VM that was deleted,
// or from which it was detached. If the store names a VM that the records never had, an operator must decide.
func release(ctx context.Context, s *registry.Snapshot, vm string, of volume.Disk) error {
	if !of.InStore() {
		return nil
	}
	disk := of.Address()
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := nbd.DialReader(ctx, disk, func() {})
	if err != nil {
		return nil // The server is unreachable or not a tandem store. Measuring the disk reports that.
	}
	owner := d.Owner()
	d.Close()
	switch {
	case owner.Realm == s.Identity.ID && owner.VM == vm, !owner.Known() && owner.Epoch <= s.Claims[vm].Epoch+1:
		return nil
	case !owner.Known():
		return api.Refuse("disk %s was used by a protected VM, in epoch %d: if that VM no longer exists, run 'tandem store free %s' and try again", disk, owner.Epoch, disk)
	case owner.Realm != s.Identity.ID:
		return api.Refuse("disk %s belongs to the VM %s, which is not in this cluster: if that VM no longer exists, run 'tandem store free %s' and try again", disk, owner.VM, disk)
	}
	if v, is := s.VM(owner.VM); is && slices.ContainsFunc(v.Spec.Disks, func(e volume.Disk) bool { return e.Volume().Location().Name == of.Volume().Location().Name }) {
		return api.Refuse("disk %s belongs to the VM %s, which uses it under another address", disk, owner.VM)
	}
	if v, _ := s.VM(owner.VM); v.Spec.DeletionProtection {
		return fmt.Errorf("disk %s was detached from %s: %w", disk, v.Name, observe.CheckDeletable(v))
	}
	if err := nbd.Free(ctx, disk, owner.User); err != nil {
		return api.Refuse("%w", err)
	}
	return nil
}

// OwnedBy reports whether a store says that a VM was the last one to use a disk.
func OwnedBy(ctx context.Context, s *registry.Snapshot, vm, disk string) bool {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := nbd.DialReader(ctx, disk, func() {})
	if err != nil {
		return false
	}
	defer d.Close()
	return d.Owner().Realm == s.Identity.ID && d.Owner().VM == vm
}

// Acquire checks that no other VM has some disks, and frees them in their stores.
func Acquire(ctx context.Context, s *registry.Snapshot, vm string, disks ...volume.Disk) error {
	err := CheckUnused(ctx, s, vm, disks...)
	for i := 0; i < len(disks) && err == nil; i++ {
		err = release(ctx, s, vm, disks[i])
	}
	return err
}

// CheckStartable refuses to start a VM whose disk another VM is using.
func CheckStartable(ctx context.Context, s *registry.Snapshot, v registry.VM) error {
	for _, d := range v.Spec.Disks {
		by, used := UsedBy(ctx, s, v.Name, d, func(o registry.VM) bool { return o.Power })
		if used && !ReadOnlyDisk(ctx, d) {
			return api.Refuse("disk %s of %s is in use by the VM %s: stop that VM first, or give each VM its own disk", d.Address(), v.Name, by.Name)
		}
	}
	return nil
}

// Measure notes the sizes of a VM's disks. That is impossible later, because the disks of a running VM answer only its
// primary.
func Measure(ctx context.Context, s *vmspec.Spec) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s.Disks = slices.Clone(s.Disks)
	for i, d := range s.Disks {
		if d.Size > 0 {
			continue
		}
		if s.Disks[i].Size, err = d.Volume().Measure(ctx); err != nil && d.InStore() {
			return fmt.Errorf("%w; or give --disk-size to create the disks that are missing", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// Inherit frees a disk that a store reserves for the same VM in a former cluster, and returns the newest epoch that the disk
// has seen.
func Inherit(ctx context.Context, cluster, vm string, of volume.Disk, force bool) (epoch uint64, err error) {
	if !of.InStore() {
		return 0, nil
	}
	disk := of.Address()
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := nbd.DialReader(ctx, disk, func() {})
	if err != nil {
		return 0, api.Refuse("%w; a VM can be restored only while its disks are reachable", err)
	}
	owner := d.Owner()
	d.Close()
	if !owner.Known() || owner.Realm != cluster || owner.VM != vm {
		return 0, nil // Acquire decides whether the VM may have the disk.
	}
	free := nbd.Free
	if force {
		free = nbd.Evict
	}
	if err := free(ctx, disk, owner.User); nbd.InUse(err) {
		return 0, api.Refuse("%w: if the VM still runs in the old cluster, stop it there first. If its host is lost, try again in 10 seconds, or give --force", err)
	} else if err != nil {
		return 0, api.Refuse("%w", err)
	}
	return owner.Epoch, nil
}
