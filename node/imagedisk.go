// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"os"

	"tandem/host/snapshot"
	"tandem/image"
	"tandem/registry"
)

// imageSource opens the disk of the image that a VM's first disk is filled from.
func (n *Node) imageSource(_ context.Context, _ *registry.Snapshot, f filling) (snapshot.Source, error) {
	img, err := (image.Store{Dir: n.opt.Images}).Open(f.Image)
	if err != nil {
		return nil, err
	}
	return snapshot.OpenImage(img.Disk)
}

// imageDisk is how large the disk of an image is that a VM boots from, 0 if it has none.
func (n *Node) imageDisk(s registry.Spec) (uint64, error) {
	if s.Image == "" {
		return 0, nil
	}
	images := image.Store{Dir: n.opt.Images}
	img, err := images.OpenBoot(s.Image)
	if err != nil || img.Manifest.DiskSize == 0 {
		return 0, err
	}
	if img, err = images.Open(s.Image); err != nil {
		return 0, fmt.Errorf("%w; or ask a host that has its disk", err)
	}
	st, err := os.Stat(img.Disk)
	if err != nil {
		return 0, err
	}
	return uint64(st.Size()), nil
}

// imageFor is what the first disk of a VM gets from its image if that disk is new. It must
// fit.
func (n *Node) imageFor(s registry.Spec) (fill bool, err error) {
	size, err := n.imageDisk(s)
	if err != nil || size == 0 {
		return false, err
	}
	if s.Sizes[0] < size {
		return false, fmt.Errorf("a disk of %d MiB is too small for the image %s, whose disk has %d: say --disk-size %dM or more", s.Sizes[0]>>20, s.Image, size>>20, (size+1<<20-1)>>20)
	}
	return true, nil
}
