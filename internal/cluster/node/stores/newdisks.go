// SPDX-License-Identifier: Apache-2.0

package stores

import (
	"context"
	"fmt"
	"slices"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
	"tandem/internal/services/store/wire"
)

// A store creates a VM's disk if the request gives its size.

// newDisks are the disks that were created in stores for a VM.
type newDisks struct {
	Slots []int
	disks []string // their addresses
}

// MakeDisks creates those disks of a VM that do not exist yet.
func MakeDisks(ctx context.Context, s *vmspec.Spec) (made newDisks, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	for i := range s.Disks {
		disk := s.Disks[i].Address()
		if !s.Disks[i].InStore() || s.Disks[i].Size == 0 {
			continue
		}
		switch d, err := nbd.DialReader(ctx, disk, func() {}); {
		case err == nil:
			has := d.Size()
			d.Close()
			if has < s.Disks[i].Size {
				made.drop()
				return newDisks{}, api.Refuse("disk %s already exists and has %d MiB, not %d: omit the size, or grow the disk first with tandem store resize", disk, has>>20, s.Disks[i].Size>>20)
			}
			continue
		case !nbd.Absent(err):
			continue // The server can't be asked, so the requested size is trusted.
		}
		if err := nbd.Make(ctx, disk, s.Disks[i].Size); err != nil {
			made.drop()
			return newDisks{}, api.Refuse("%w", err)
		}
		made.Slots, made.disks = append(made.Slots, i), append(made.disks, disk)
	}
	return made, nil
}

// DropUnused deletes the disks again, because the VM v could not be created. It spares those that a simultaneous request has
// given to another VM, which may have the same name.
func (m newDisks) DropUnused(ctx context.Context, s *registry.Snapshot, v registry.VM) {
	isOther := func(o registry.VM) bool { return !o.Is(v) }
	m.disks = slices.DeleteFunc(slices.Clone(m.disks), func(disk string) bool {
		_, used := UsedBy(ctx, s, "", volume.Parse(disk), isOther)
		return used
	})
	m.drop()
}

func (m newDisks) drop() {
	ctx, cancel := context.WithTimeout(context.Background(), storeTime)
	defer cancel()
	for _, disk := range m.disks {
		_ = nbd.Remove(ctx, disk, wire.User{}) // After a failure, the empty disk stays in the store.
	}
}

// RemoveDisk deletes a disk, whoever owns it.
func RemoveDisk(ctx context.Context, disk string) error {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := nbd.DialReader(ctx, disk, func() {})
	if nbd.Absent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	owner := d.Owner()
	d.Close()
	return nbd.Remove(ctx, disk, owner.User)
}

// MakeAll creates the disks in some slots. None of them may exist.
func MakeAll(ctx context.Context, s vmspec.Spec, slots []int) (made newDisks, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	for _, i := range slots {
		disk := s.Disks[i].Address()
		if s.Disks[i].IsReplicated() { // The host that fills a replicated disk also creates it.
			continue
		}
		if err := nbd.Make(ctx, disk, s.Disks[i].Size); err != nil {
			made.drop()
			return newDisks{}, api.Refuse("%w; choose another location with --disk", err)
		}
		made.Slots, made.disks = append(made.Slots, i), append(made.disks, disk)
	}
	return made, nil
}

// CheckNewDisk refuses a disk that an import won't be able to make.
func CheckNewDisk(ctx context.Context, disk volume.Disk) error {
	if disk.IsNew() {
		return nil
	}
	address := disk.Address()
	if !disk.InStore() {
		return fmt.Errorf("--disk %s: give 'replicated', or the nbd:// address of a new disk in a store", disk)
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := nbd.DialReader(ctx, address, func() {})
	if err == nil {
		d.Close()
		return fmt.Errorf("the disk %s exists, and an import never overwrites one: name a new disk with --disk", address)
	}
	if nbd.Absent(err) {
		return nil
	}
	return err
}
