// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"slices"

	"tandem/internal/host/volume"
)

// Disk returns the disk in a slot. It is an empty drive if the VM has no such slot.
func (s Spec) Disk(slot int) volume.Disk {
	if slot < 0 || slot >= len(s.Disks) {
		return volume.Disk{}
	}
	return s.Disks[slot]
}

// PutDisk records what a drive holds. The drive keeps its bus.
func (s *Spec) PutDisk(slot int, d volume.Disk, size uint64) {
	s.Disks = slices.Clone(s.Disks)
	s.Disks[slot] = d.InPlaceOf(s.Disks[slot], size)
}

// HasDisk reports whether any drive holds a disk.
func (s Spec) HasDisk() bool {
	return slices.ContainsFunc(s.Disks, func(d volume.Disk) bool { return !d.IsEmpty() })
}

// ReplicatedDisks returns the addresses of the replicated disks that exist.
func (s Spec) ReplicatedDisks() []string {
	return s.addresses(func(d volume.Disk) bool { return d.IsReplicated() && !d.IsNew() })
}

// MayFork reports whether the VM has a disk of which two servers can hold different versions.
func (s Spec) MayFork() bool { return slices.ContainsFunc(s.Disks, volume.Disk.IsReplicated) }

// StoreDisks returns the addresses of the disks that are on NBD servers.
func (s Spec) StoreDisks() []string { return s.addresses(volume.Disk.InStore) }

func (s Spec) addresses(matches func(volume.Disk) bool) (list []string) {
	for _, d := range s.Disks {
		if matches(d) {
			list = append(list, d.Address())
		}
	}
	return list
}

// DropDrives gives up empty drives at the end of the disks while the VM has too many devices.
func (s *Spec) DropDrives() {
	for last := len(s.Disks) - 1; last >= 0 && s.FreeSlots() < 0 && s.Disks[last].IsEmpty(); last-- {
		s.Disks = slices.Clip(s.Disks[:last])
	}
}
