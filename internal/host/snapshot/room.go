// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Reserve is the space that snapshots leave free, because VMs' disks and etcd may be on the
// same file system: a percentage of its size, but at most Limit bytes.
type Reserve struct{ Percent, Limit uint64 }

var (
	// SmallReserve applies to what an operator asked for.
	SmallReserve = Reserve{1, 1 << 30}
	// LargeReserve applies to the second copies that hosts make by themselves.
	LargeReserve = Reserve{10, 16 << 30}
)

// CheckRoom fails if writing need more bytes to the file system of path would use the reserve.
func CheckRoom(path string, need uint64, r Reserve) error {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return fmt.Errorf("find the free space at %s: %w", path, err)
	}
	if st.Blocks == 0 { // The file system does not report its size.
		return nil
	}
	free, reserve := st.Bavail*uint64(st.Bsize), min(st.Blocks*uint64(st.Bsize)/100*r.Percent, r.Limit)
	if free < reserve || need > free-reserve {
		return fmt.Errorf("%w: %d MiB are needed, %d MiB are free and %d MiB must stay free; delete snapshots or add space",
			unix.ENOSPC, need>>20+min(need%(1<<20), 1), free>>20, reserve>>20)
	}
	return nil
}

// SameFileSystem reports whether two paths take their space from one file system.
func SameFileSystem(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}

// checkWrite fails if a file of a snapshot has no room to grow, or if Delete has removed it.
func checkWrite(f *os.File, bytes uint64) error {
	err := CheckRoom(f.Name(), bytes, SmallReserve)
	if errors.Is(err, unix.ENOENT) {
		return errCancelled
	}
	return err
}
