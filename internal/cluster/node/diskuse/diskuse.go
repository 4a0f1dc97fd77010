// SPDX-License-Identifier: Apache-2.0

// Package diskuse finds out, by reading a disk, whether a running guest can do without it.
package diskuse

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/base/sandbox"
	"tandem/internal/host"
	"tandem/internal/host/nbd"
	"tandem/internal/host/site"
	"tandem/internal/host/snapshot"
	"tandem/internal/image/ext4"
	"tandem/internal/image/part"
)

// storeTime is how long a store may take to answer.
const storeTime = 5 * time.Second

// Of returns how a VM's guest uses one of its disks. copyOf returns the path of this host's current copy of a
// replicated disk, or "" if there is none.
func Of(ctx context.Context, v client.VM, slot int, copyOf func(disk string) string) client.Use {
	if !v.Power || slot < 0 || slot >= len(v.Spec.Disks) {
		return client.Unused
	}
	disk := v.Spec.Disks[slot].Address()
	switch root := fmt.Sprintf("root=/dev/vd%c", 'a'+slot); {
	case !nbd.IsURL(disk) && !site.IsReplicated(disk):
		return client.Unused
	case v.Spec.Image != "" && slot == 0, strings.Contains(v.Spec.Append, root):
		return client.UsedAsRoot
	case site.IsReplicated(disk):
		return ofFile(ctx, copyOf(disk), slot)
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := snapshot.Look(ctx, disk)
	if err != nil {
		return client.Unused // The guest can't reach the disk either.
	}
	defer d.Close()
	return examine(ctx, snapshot.Bytes{Source: d}, int64(d.Size()), slot)
}

func ofFile(ctx context.Context, path string, slot int) client.Use {
	file, err := host.OpenPlain(path)
	if err != nil {
		return client.UseUnknown
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return client.UseUnknown
	}
	return examine(ctx, file, info.Size(), slot)
}

var findMounted = sandbox.Define("mounted", func(first bool, disks []*io.SectionReader) (bool, error) {
	return mounted(disks[0], disks[0].Size(), first), nil
})

func examine(ctx context.Context, disk io.ReaderAt, size int64, slot int) client.Use {
	switch found, err := findMounted.Run(ctx, slot == 0, io.NewSectionReader(disk, 0, size)); {
	case err != nil:
		return client.UseUnknown
	case found:
		return client.Mounted
	}
	return client.Unused
}

// mounted reports whether a file system on a disk is mounted. An ext4 file system records that. Other file systems are assumed to
// be mounted if they are on the VM's first disk.
func mounted(disk io.ReaderAt, size int64, first bool) bool {
	areas := []part.Partition{{Size: size}}
	if list, err := part.Read(disk, size); err == nil {
		areas = list
	}
	for _, a := range areas {
		area := io.NewSectionReader(disk, a.Start, a.Size)
		fs, err := ext4.OpenReader(area, a.Size)
		isMountedExt4 := err == nil && fs.Unreplayed()
		if isMountedExt4 || first && otherFS(area) {
			return true
		}
	}
	return false
}

// otherFS reports whether an area has a file system or volume that does not record whether it is mounted.
func otherFS(area io.ReaderAt) bool {
	for _, m := range []struct {
		at    int64
		magic string
	}{{0, "XFSB"}, {0x10040, "_BHRfS_M"}, {0x200, "LABELONE"}} { // XFS, Btrfs, LVM
		b := make([]byte, len(m.magic))
		if _, err := area.ReadAt(b, m.at); err == nil && bytes.Equal(b, []byte(m.magic)) {
			return true
		}
	}
	return false
}
