// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"os"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image"
)

// An image that was imported from a machine has that machine's hardware. A new VM adopts it once, when it is
// created; after that only the VM's own record counts.

// findHardware adds the hardware of an image on this host to what was found, with the present sizes of its disks.
func (f *found) findHardware(img *image.Image) error {
	f.Hardware = img.Manifest.Hardware
	if f.DiskSize == 0 { // this host has only the boot files
		return nil
	}
	paths, err := img.Manifest.MoreDiskPaths(img.Dir)
	for _, path := range paths {
		st, err := os.Stat(path)
		if err != nil {
			return err
		}
		f.MoreDisks, f.DiskUsed = append(f.MoreDisks, uint64(st.Size())), f.DiskUsed+local.UsedBytes(st)
	}
	return err
}

// pinnedDisk returns the size of the image's disk for a slot in bytes, or 0 if it has none.
func pinnedDisk(p *client.Pins, slot int) uint64 {
	if sizes := append([]uint64{p.DiskSize}, p.MoreDisks[:]...); slot < len(sizes) {
		return sizes[slot]
	}
	return 0
}

// ImageSlots returns those of a VM's new disks that are filled from its image. Each must be large enough.
func (bf *Finder) ImageSlots(s vmspec.Spec, made []int) (slots []int, err error) {
	for _, slot := range slices.Sorted(slices.Values(made)) {
		fill, err := bf.imageFor(s, slot)
		if err != nil {
			return nil, err
		}
		if fill {
			slots = append(slots, slot)
		}
	}
	return slots, nil
}
