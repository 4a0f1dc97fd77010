// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"os"
	"slices"

	"tandem/image"
	"tandem/registry"
	"tandem/vmspec"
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
		f.MoreDisks, f.DiskUsed = append(f.MoreDisks, uint64(st.Size())), f.DiskUsed+usedBytes(st)
	}
	return err
}

// adoptHardware gives a new VM, which has been pinned, the hardware of its image.
func adoptHardware(q *CreateRequest, findings []finding) (warnings []string, err error) {
	s := &q.Spec
	i := slices.IndexFunc(findings, func(f finding) bool { return s.Image != "" && f.Items[kindImage].Sum == s.Pins.Image })
	if i < 0 {
		return nil, nil
	}
	h := findings[i].Items[kindImage].Hardware
	if connected := len(s.Networks()); connected < len(h.MACs) {
		warnings = append(warnings, fmt.Sprintf("%d of the %d network cards of the image %s are not connected: give one --network for each, with tandem set %s while it is off",
			len(h.MACs)-connected, len(h.MACs), s.Image, q.Name))
	}
	vmspec.Adopt(s, h, q.FromImage)
	if err := addImageDisks(s, 1+len(h.MoreDisks)); err != nil {
		return nil, err
	}
	if len(h.MACs)+len(h.MoreDisks) > 0 {
		if dropDrives(s); vmspec.FreeSlots(*s) < 0 {
			return nil, refuse("with the hardware of the image %s: %w", s.Image, vmspec.TooManyDevices(-vmspec.FreeSlots(*s)))
		}
	}
	if err := checkNew(*q); err != nil {
		return nil, refuse("with the hardware of the image %s: %w", s.Image, err)
	}
	_, err = q.excuse(judgeCards(bootRequestOf(*s), findings)) // prepareBoot has the warnings
	return warnings, err
}

// addImageDisks sees that a VM has a disk for each of its image's. A last disk that is replicated is repeated.
func addImageDisks(s *registry.Spec, want int) error {
	given := slices.Index(append(slices.Clone(s.Disks), registry.EmptyDrive), registry.EmptyDrive)
	if given == 0 || given >= want {
		return nil
	}
	last := s.Disks[given-1]
	if !isNewReplicated(last) {
		return refuse("the image %s has %d disks: give one --disk for each, or end the list with --disk replicated", s.Image, want)
	}
	s.Disks = slices.Insert(slices.Clone(s.Disks), given, slices.Repeat([]registry.Disk{last}, want-given)...)
	if len(s.Sizes) > given {
		s.Sizes = slices.Insert(slices.Clone(s.Sizes), given, make([]uint64, want-given)...)
	}
	return nil
}

// pinnedDisk returns the size of the image's disk for a slot in bytes, or 0 if it has none.
func pinnedDisk(p *registry.Pins, slot int) uint64 {
	if sizes := append([]uint64{p.DiskSize}, p.MoreDisks[:]...); slot < len(sizes) {
		return sizes[slot]
	}
	return 0
}

// imageSlots returns those of a VM's new disks that are filled from its image. Each must be large enough.
func (n *Node) imageSlots(s registry.Spec, made []int) (slots []int, err error) {
	for _, slot := range slices.Sorted(slices.Values(made)) {
		fill, err := n.imageFor(s, slot)
		if err != nil {
			return nil, err
		}
		if fill {
			slots = append(slots, slot)
		}
	}
	return slots, nil
}
