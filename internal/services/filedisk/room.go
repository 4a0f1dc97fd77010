// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// KeepFree is how many bytes of its file system a disk never takes. The cluster's etcd is usually there too, and it
	// exits when it cannot write. A disk that is not Tracked leaves only a hundredth of a small file system.
	KeepFree = 128 << 20

	// A file system with plenty of room is not asked again for a while, because on NFS that takes a round trip.
	plenty     = 4 << 30
	plentyTime = 100 * time.Millisecond

	// Btrfs and ZFS count a write, and free the blocks that it replaces, only when they commit it. A disk that is short of space
	// makes them commit whenever it has written an eighth of what is left, or this many bytes.
	leastUncounted = 4 << 20
)

// errUnflushed is wrapped by the error of a flush. What it could not write is lost, so free space does not help.
var errUnflushed = errors.New("written data could not be flushed")

// IsFull reports whether a change has failed for lack of space, so that it may succeed if it is repeated later.
func IsFull(err error) bool {
	return !errors.Is(err, errUnflushed) && (errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) || errors.Is(err, unix.EFBIG))
}

// started is the origin of File.roomyUntil.
var started = time.Now()

// checkRoom refuses a change that would take the last free bytes of the file system.
func (f *File) checkRoom(off, n uint64) error {
	now := time.Since(started)
	uncounted := f.uncounted.Add(n)
	if f.device || n < plenty/64 && now < time.Duration(f.roomyUntil.Load()) {
		return nil
	}
	free, err := checkFree(f.f, n, f.replica)
	if f.system == copyOnWrite && free < plenty && uncounted > max(leastUncounted, (free-min(free, KeepFree))/8) {
		f.uncounted.Store(n)
		_ = unix.Syncfs(int(f.f.Fd())) // the disk's own flush reports what fails
		free, err = checkFree(f.f, n, f.replica)
	}
	if free >= plenty+n {
		f.roomyUntil.Store(int64(now + plentyTime))
	}
	if err != nil && f.needsSpace(off, n) {
		return err
	}
	return nil
}

// needsSpace reports whether a write to a range takes new blocks.
func (f *File) needsSpace(off, n uint64) bool {
	return f.system != inPlace || f.hasHole(off, n) || sharesBlocks(f.f, off, n)
}

// hasHole reports whether a range has a hole. What was preallocated and never written looks like one, and is none.
func (f *File) hasHole(off, n uint64) bool {
	var st unix.Stat_t
	if unix.Fstat(int(f.f.Fd()), &st) == nil && st.Blocks*512 >= st.Size {
		return false
	}
	hole, err := f.f.Seek(int64(off), unix.SEEK_HOLE)
	return err == nil && uint64(hole) < off+n
}

// CheckGrowth fails if a file that grows with a guest's work has to leave the next n bytes to its host.
func CheckGrowth(f *os.File, n uint64) error {
	_, err := checkFree(f, n, false)
	return err
}

// checkFree also returns the free bytes of the file system, or 0 if it does not report them.
func checkFree(f *os.File, n uint64, tracked bool) (free uint64, err error) {
	var fsys unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fsys) != nil || fsys.Blocks == 0 {
		return 0, nil
	}
	free, reserve := fsys.Bavail*uint64(fsys.Bsize), uint64(KeepFree)
	if !tracked {
		reserve = min(reserve, fsys.Blocks*uint64(fsys.Bsize)/100)
	}
	if free >= reserve+n {
		return free, nil
	}
	return free, fmt.Errorf("write %s: %w (the last %d MiB are reserved for the host's own files)", f.Name(), unix.ENOSPC, (reserve+1<<20-1)>>20)
}
