// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"os"

	"golang.org/x/sys/unix"
)

// fileSystem says when a file system takes space for a write, and when it reports that it has none.
type fileSystem uint8

const (
	inPlace     fileSystem = iota // overwriting takes space only for blocks that another file shares
	copyOnWrite                   // every write takes new space
	remote                        // a server stores the data later, and nobody here knows how
)

const zfsMagic = 0x2fc12fc1

func fileSystemOf(f *os.File) fileSystem {
	var st unix.Statfs_t
	_ = unix.Fstatfs(int(f.Fd()), &st) // an unknown type counts as inPlace
	switch uint32(st.Type) {
	case unix.BTRFS_SUPER_MAGIC, zfsMagic, unix.BCACHEFS_SUPER_MAGIC, unix.NILFS_SUPER_MAGIC:
		return copyOnWrite
	case unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC, unix.V9FS_MAGIC, unix.FUSE_SUPER_MAGIC:
		return remote
	}
	return inPlace
}

// ExtentsIoctl is FS_IOC_FIEMAP, which a disk uses on a file system that is nearly full. A sandbox has to allow it.
const ExtentsIoctl = 3<<30 | 32<<16 | 'f'<<8 | 11

// extentMap is struct fiemap of linux/fiemap.h.
type extentMap struct {
	start, length           uint64
	flags, mapped, count, _ uint32
	extents                 [32]extent
}

type extent struct {
	logical, physical, length uint64
	_                         [2]uint64
	flags                     uint32
	_                         [3]uint32
}

const extentShared = 0x2000

// sharesBlocks reports whether another file has a block of a range too. On XFS, cp makes such files.
func sharesBlocks(f *os.File, off, n uint64) bool {
	for end := off + n; off < end; {
		m := extentMap{start: off, length: end - off}
		m.count = uint32(len(m.extents))
		if mapExtents(f, &m) != nil || m.mapped == 0 {
			return false
		}
		for _, e := range m.extents[:m.mapped] {
			if e.flags&extentShared != 0 {
				return true
			}
			off = e.logical + e.length
		}
	}
	return false
}
