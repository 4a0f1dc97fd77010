// SPDX-License-Identifier: Apache-2.0

package boot

import "io"

// Names of formats that callers act on.
const (
	RAID      = "software RAID"
	NTFS      = "NTFS"
	BitLocker = "BitLocker, encrypted"
	UFS       = "UFS"
	ZFS       = "ZFS"
)

const (
	raidMagic = "\xfc\x4e\x2b\xa9"
	ufs1Magic = "\x54\x19\x01\x00"
	ufs2Magic = "\x19\x01\x54\x19"
	zfsMagic  = "\x00\x00\x00\x07version" // the first name in a pool's label

	inUFS    = 1372    // the place of the magic number in the superblock
	bsdLabel = 8 << 10 // what may precede the first file system in a slice
)

// Format is what a partition holds, by its magic number.
type Format struct {
	Name   string
	System bool // it is a file system that Linux may have as its root

	at    int64
	magic string
}

var formats = []Format{
	{RAID, false, 4096, raidMagic}, {RAID, false, 0, raidMagic},
	{"xfs", true, 0, "XFSB"}, {"btrfs", true, 0x10040, "_BHRfS_M"}, {"f2fs", true, 1024, "\x10\x20\xf5\xf2"},
	{"erofs", true, 1024, "\xe2\xe1\xf5\xe0"}, {"squashfs", true, 0, "hsqs"}, {"LVM", false, 512, "LABELONE"}, {"LUKS, encrypted", false, 0, "LUKS\xba\xbe"},
	{NTFS, false, 3, "NTFS    "}, {BitLocker, false, 3, "-FVE-FS-"},
	{UFS, false, 64<<10 + inUFS, ufs2Magic}, {UFS, false, bsdLabel + 64<<10 + inUFS, ufs2Magic}, {UFS, false, 8<<10 + inUFS, ufs1Magic},
	{ZFS, false, 16<<10 + 20, zfsMagic},
	{"fat", false, 82, "FAT32"}, {"fat", false, 54, "FAT1"}, {"swap", false, 4086, "SWAPSPACE2"},
}

// FormatOf recognizes formats other than ext4. The name of an unknown one is empty.
func FormatOf(r io.ReaderAt) Format {
	for _, f := range formats {
		if hasMagic(r, f.at, f.magic) {
			return f
		}
	}
	return Format{}
}

// endsInRAID finds the superblocks of versions 0.90 and 1.0. They are at the end, so a mirror looks like a plain file system.
func endsInRAID(p place) bool {
	return hasMagic(p, p.size&^(64<<10-1)-64<<10, raidMagic) || hasMagic(p, (p.size-8<<10)&^(4<<10-1), raidMagic)
}

func hasMagic(r io.ReaderAt, at int64, magic string) bool {
	b := make([]byte, len(magic))
	_, err := r.ReadAt(b, max(at, 0))
	return err == nil && string(b) == magic
}
