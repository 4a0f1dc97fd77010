// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/world/changes"
	"tandem/internal/host/volume"
)

// StoreOf splits a disk into its store's HOST:PORT and its export; ok is false for other disks.
func StoreOf(disk volume.Disk) (store, export string, ok bool) {
	p := disk.Volume().Location()
	return p.Server(), p.Name, disk.InStore() && p.Host != ""
}

// DiskIn returns the disk in a slot of a VM, or an error if the VM has no such slot.
func DiskIn(v registry.VM, slot int) (volume.Disk, error) {
	if slot < 0 || slot >= len(v.Spec.Disks) {
		return volume.Disk{}, api.Refuse("%s has no disk %d: it has %d, numbered from 0", v.Name, slot, len(v.Spec.Disks))
	}
	return v.Spec.Disks[slot], nil
}

// CheckPlace accepts only an NBD address without options.
func CheckPlace(disk volume.Disk) error {
	if err := vmspec.CheckSize(client.Spec{Disks: []client.Disk{disk.Text()}}, client.Spec{}); err != nil {
		return api.Refuse("%w", err)
	}
	if !disk.InStore() || strings.Contains(disk.String(), ",") {
		return api.Refuse("disk %s: give replicated, or the nbd:// address of an export of a tandem store, without options", disk)
	}
	return nil
}

// DetachedDisk finds a replicated disk that was detached from a VM, by its address.
func DetachedDisk(v registry.VM, disk string) (client.DetachedDisk, bool) {
	if i := slices.IndexFunc(v.Detached, func(d client.DetachedDisk) bool { return d.Disk == disk }); i >= 0 {
		return v.Detached[i], true
	}
	return client.DetachedDisk{}, false
}

// ForgetDetached removes a disk from a VM's list of detached disks.
func ForgetDetached(v *registry.VM, disk string) {
	v.Detached = slices.DeleteFunc(slices.Clone(v.Detached), func(d client.DetachedDisk) bool { return d.Disk == disk })
}

// AllReplicated are the replicated disks that belong to a VM, attached or not.
func AllReplicated(v registry.VM) []string {
	disks := v.Spec.ReplicatedDisks()
	for _, d := range v.Detached {
		disks = append(disks, d.Disk)
	}
	if c, pending := v.PendingChange(); pending && c.New {
		disks = append(disks, volume.Parse(c.Disk).Address())
	}
	return disks
}

// CheckReplicatedSize refuses a size that a replicated disk can't have.
func CheckReplicatedSize(size uint64) error {
	switch {
	case size == 0:
		return api.Refuse("a replicated disk that is not filled from an image needs a size: write replicated,size=50G")
	case size%512 != 0 || size > changes.MaxDisk:
		return api.Refuse("a replicated disk of %d bytes: give a multiple of 512, at most %dT", size, changes.MaxDisk>>40)
	}
	return nil
}
