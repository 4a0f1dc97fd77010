// SPDX-License-Identifier: Apache-2.0

// Package stores makes and frees the disks in stores, and keeps two VMs from using one disk.
package stores

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nbd"
	"tandem/internal/host/site"
)

// Two VMs that write to one disk corrupt it. The rule: a writable disk belongs to one VM, unless all its VMs share it on purpose.
// The records say which VM owns a disk, whether that VM runs or not, and a request for an owned disk is refused (package unique). That
// check can't see other clusters. So the store also records an owner (package store, owner.go), and keeps a second VM out.
// Other NBD servers have no such owner, so only the first check protects their disks.

// UsedBy finds a VM other than vm that has a disk, among the VMs for which counts is true.
func UsedBy(ctx context.Context, s *registry.Snapshot, vm string, disk client.Disk, counts func(client.VM) bool) (by client.VM, found bool) {
	if disk.IsEmpty() {
		return by, false
	}
	at := specs.PlaceOf(disk)
	for _, v := range s.VMs {
		if v.Name == vm || !counts(v) {
			continue
		}
		for _, d := range v.AllDisks() {
			if !d.IsEmpty() && !(vmspec.SharesDisk(d) && vmspec.SharesDisk(disk)) && specs.PlaceOf(d).Is(ctx, at) {
				return v, true
			}
		}
	}
	return by, false
}

// ErrLeaving says that a disk belongs to a VM that is being deleted.
var ErrLeaving = errors.New("which is being deleted: try again in a moment")

// CheckUnused refuses disks that another VM in the records has.
func CheckUnused(ctx context.Context, s *registry.Snapshot, vm string, disks ...client.Disk) error {
	for _, d := range disks {
		by, used := UsedBy(ctx, s, vm, d, func(client.VM) bool { return true })
		switch {
		case !used || ReadOnlyDisk(ctx, d.Address()):
		case by.Deleted:
			return api.Refuse("disk %s is in use by the VM %s, %w", d, by.Name, ErrLeaving)
		default:
			return api.Refuse("disk %s belongs to the VM %s, and two VMs that write to one disk would corrupt it. Use another disk, or detach it from "+
				"%s first with tandem disk detach. To share a cluster file system, create both VMs with --disk %s,%s", d.Address(), by.Name, by.Name, d.Address(), vmspec.ManyWriters)
		}
	}
	return nil
}

// ReadOnlyDisk reports whether nobody can write to an export, as is usual for an installation image.
func ReadOnlyDisk(ctx context.Context, disk string) bool {
	if !nbd.IsURL(disk) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	is, err := nbd.IsReadOnly(ctx, disk)
	return err == nil && is
}

// storeTime is how long a store may take to describe a disk.
const storeTime = 5 * time.Second

// release asks a store to free a disk that no VM in the records has. The store may still reserve it for a VM that was deleted,
// or from which it was detached. If the store names a VM that the records never had, an operator must decide.
func release(ctx context.Context, s *registry.Snapshot, vm, disk string) error {
	if !nbd.IsURL(disk) {
		return nil
	}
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
	if v, is := s.VM(owner.VM); is && slices.ContainsFunc(v.Spec.Disks, func(e client.Disk) bool { return specs.PlaceOf(e).Disk == specs.PlaceOf(client.Disk(disk)).Disk }) {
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
func Acquire(ctx context.Context, s *registry.Snapshot, vm string, disks ...client.Disk) error {
	err := CheckUnused(ctx, s, vm, disks...)
	for i := 0; i < len(disks) && err == nil; i++ {
		err = release(ctx, s, vm, disks[i].Address())
	}
	return err
}

// CheckStartable refuses to start a VM whose disk another VM is using.
func CheckStartable(ctx context.Context, s *registry.Snapshot, v client.VM) error {
	for _, d := range v.Spec.Disks {
		by, used := UsedBy(ctx, s, v.Name, d, func(o client.VM) bool { return o.Power })
		if used && !ReadOnlyDisk(ctx, d.Address()) {
			return api.Refuse("disk %s of %s is in use by the VM %s: stop that VM first, or give each VM its own disk", d.Address(), v.Name, by.Name)
		}
	}
	return nil
}

// SizeAt asks a server for the size of a disk in bytes, whoever owns the disk.
func SizeAt(ctx context.Context, disk string) (uint64, error) {
	d, err := nbd.DialReader(ctx, disk, func() {})
	if errors.Is(err, nbd.ErrUnfenced) {
		d, err = nbd.Dial(ctx, disk, 0, func() {})
	}
	if err != nil {
		return 0, api.Refuse("%w; check that tandem store is reachable and serves this disk", err)
	}
	defer d.Close()
	return d.Size(), nil
}

// SizeOf returns the size of a block device of this host, in bytes.
func SizeOf(device string) (uint64, error) {
	f, err := os.Open(device)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	return uint64(size), err
}

// Measure notes the sizes of a VM's disks. That is impossible later, because the disks of a running VM answer only its
// primary.
func Measure(ctx context.Context, s *client.Spec) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s.Sizes = slices.Concat(s.Sizes, make([]uint64, max(0, len(s.Disks)-len(s.Sizes))))
	for i, url := range s.Disks {
		if url.IsEmpty() || vmspec.IsReplicated(url) || s.Sizes[i] > 0 {
			continue
		}
		var err error
		if device, is := site.Device(url.Address()); is {
			if s.Sizes[i], err = SizeOf(device); err != nil {
				return fmt.Errorf("disk %s: %w; every host must have the device under this path", url, err)
			}
			continue
		}
		if s.Sizes[i], err = SizeAt(ctx, url.Address()); err != nil {
			return fmt.Errorf("%w; or give --disk-size to create the disks that are missing", err)
		}
	}
	return nil
}

// Inherit frees a disk that a store reserves for the same VM in a former cluster, and returns the newest epoch that the disk
// has seen.
func Inherit(ctx context.Context, cluster, vm, disk string, force bool) (epoch uint64, err error) {
	if !nbd.IsURL(disk) {
		return 0, nil
	}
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
