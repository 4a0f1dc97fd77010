// SPDX-License-Identifier: Apache-2.0

// Package diskuse finds out, by reading a disk, whether a running guest can do without it.
package diskuse

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/base/sandbox"
	"tandem/internal/cluster/registry"
	"tandem/internal/host"
	"tandem/internal/host/snapshot"
	"tandem/internal/image/ext4"
	"tandem/internal/image/part"
)

// storeTime is how long a store may take to answer.
const storeTime = 5 * time.Second

// Of returns how a VM's guest uses one of its disks. copyOf returns the path of this host's current copy of a
// replicated disk, or "" if there is none.
func Of(ctx context.Context, v registry.VM, slot int, copyOf func(disk string) string) client.Use {
	if !v.Power {
		return client.Unused
	}
	disk := v.Spec.Disk(slot)
	switch root := fmt.Sprintf("root=/dev/vd%c", 'a'+slot); {
	case disk.IsEmpty():
		return client.Unused
	case v.Spec.Image != "" && slot == 0, strings.Contains(v.Spec.Append, root):
		return client.UsedAsRoot
	case disk.IsReplicated():
		return ofFile(ctx, copyOf(disk.Address()))
	case !disk.InStore():
		return client.UseUnknown
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := disk.Volume().Read(ctx)
	if err != nil {
		return client.UseUnknown
	}
	defer d.Close()
	return examine(ctx, snapshot.Bytes{Source: d}, int64(d.Size()))
}

func ofFile(ctx context.Context, path string) client.Use {
	file, err := host.OpenPlain(path)
	if err != nil {
		return client.UseUnknown
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return client.UseUnknown
	}
	return examine(ctx, file, info.Size())
}

var findUse = sandbox.Define("mounted", func(_ struct{}, disks []*io.SectionReader) (client.Use, error) {
	return useOf(disks[0], disks[0].Size()), nil
})

func examine(ctx context.Context, disk io.ReaderAt, size int64) client.Use {
	use, err := findUse.Run(ctx, struct{}{}, io.NewSectionReader(disk, 0, size))
	if err != nil {
		return client.UseUnknown
	}
	return use
}

// useOf says whether a disk is mounted. It is unused only if each of its partitions proves that.
func useOf(disk io.ReaderAt, size int64) client.Use {
	areas := []part.Partition{{Size: size}}
	if list, err := part.Read(disk, size); err == nil && len(list) > 0 {
		areas = list
	}
	use := client.Unused
	for _, a := range areas {
		area := io.NewSectionReader(disk, a.Start, a.Size)
		switch fs, err := ext4.OpenReader(area, a.Size); {
		case err == nil && fs.Unreplayed():
			return client.Mounted
		case err == nil && hasJournal(area), isBlank(area):
		default: // XFS, Btrfs, LVM, LUKS, swap and most others do not record that they are in use.
			use = client.UseUnknown
		}
	}
	return use
}

// hasJournal reports whether an ext file system has a journal. Only then does its superblock say that it is mounted.
func hasJournal(area io.ReaderAt) bool {
	const featureCompat, journal = 1024 + 0x5c, 0x4
	var b [4]byte
	_, err := area.ReadAt(b[:], featureCompat)
	return err == nil && binary.LittleEndian.Uint32(b[:])&journal != 0
}

// isBlank reports whether an area is too empty to hold a file system or a volume. Those write more than a sector of their first MiB.
func isBlank(area *io.SectionReader) bool {
	zeros, _ := allZeros(area, 512, min(1<<20, area.Size()))
	return zeros
}
