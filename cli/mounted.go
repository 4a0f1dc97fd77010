// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"

	"tandem/assemble"
	"tandem/host"
	"tandem/host/nbd"
	"tandem/host/site"
	"tandem/host/snapshot"
	"tandem/image/ext4"
	"tandem/image/part"
	"tandem/nodeapi"
)

// needed says why a guest that runs can't do without a disk; empty if nothing speaks for that.
func needed(ctx context.Context, client *nodeapi.Client, v nodeapi.VMInfo, slot int) string {
	if !v.Power || slot < 0 || slot >= len(v.Spec.Disks) {
		return ""
	}
	disk := v.Spec.Disks[slot].Address()
	switch root := fmt.Sprintf("root=/dev/vd%c", 'a'+slot); {
	case !nbd.IsURL(disk) && !site.IsReplicated(disk):
		return ""
	case v.Spec.Image != "" && slot == 0, strings.Contains(v.Spec.Append, root):
		return "is the guest's root disk"
	case site.IsReplicated(disk):
		return neededReplicated(ctx, client, disk, slot)
	}
	ctx, cancel := context.WithTimeout(ctx, assemble.StorePatience)
	defer cancel()
	d, err := snapshot.Look(ctx, disk)
	if err != nil {
		return "" // nor does the guest reach it
	}
	defer d.Close()
	if mounted(bytesOf{d}, int64(d.Size()), slot == 0) {
		return "is mounted in the guest"
	}
	return ""
}

// neededReplicated looks at this host's copy of a replicated disk.
func neededReplicated(ctx context.Context, client *nodeapi.Client, disk string, slot int) string {
	here, _ := client.Info(ctx)
	files, _ := client.Disks(ctx)
	for _, f := range files {
		if f.Disk != disk || f.Host != here.Name || f.State != nodeapi.DiskCurrent && f.State != nodeapi.DiskFollowing {
			continue
		}
		file, err := host.OpenPlain(f.Path)
		if err != nil {
			break
		}
		defer file.Close()
		if mounted(file, int64(f.Size), slot == 0) {
			return "is mounted in the guest"
		}
		return ""
	}
	return "may be mounted in the guest (only a host with a current copy can check)"
}

// mounted reports whether a file system of a disk is in use. Of ext4 the disk itself tells;
// others are believed to be on a VM's first disk.
func mounted(disk io.ReaderAt, size int64, first bool) bool {
	areas := []part.Partition{{Size: size}}
	if list, err := part.Read(disk, size); err == nil {
		areas = list
	}
	for _, a := range areas {
		area := io.NewSectionReader(disk, a.Start, a.Size)
		if fs, err := ext4.OpenReader(area, a.Size); err == nil && fs.Unreplayed() || first && otherFS(area) {
			return true
		}
	}
	return false
}

// otherFS reports file systems that don't say whether they are mounted.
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

// bytesOf is a disk as the readers of file systems want it.
type bytesOf struct{ disk *snapshot.Remote }

// ReadAt implements io.ReaderAt.
func (b bytesOf) ReadAt(p []byte, off int64) (int, error) {
	if size := int64(b.disk.Size()); off >= size || int64(len(p)) > size-off {
		return 0, io.EOF
	}
	if err := b.disk.ReadAt(p, uint64(off)); err != nil {
		return 0, err
	}
	return len(p), nil
}
