// SPDX-License-Identifier: Apache-2.0

package local

import (
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// # Why does a daemon keep a file that it never reads?
//
// etcd ends the whole process when it can't write. So when the drive of the state directory fills up, the daemon gives back a part of
// that file, and an operator can still delete snapshots and disks through it. If that space is used up too, the daemon gives back
// the rest, which lets its member of etcd stop in order, and waits for room.

// Room is how full the drive of the state directory is.
type Room int32

// The states.
const (
	HasRoom  Room = iota
	LastRoom      // the daemon lives on its reserve
	NoRoom        // etcd must not run
)

const (
	reserveFile = "reserve"
	reserveSize = 24 << 20
	stopReserve = 8 << 20 // the part that is kept for the stop

	// leastRoom is enough for any single write of etcd.
	leastRoom = 2 << 20
	// StartRoom is what etcd needs to start: it allocates the next 61 MiB of its log in advance, and its database grows by 16 MiB.
	StartRoom = 96 << 20
)

// IsFull reports whether an error says that a drive has no room.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// KeepReserve fills or spends the reserve of a daemon whose etcd is running.
func KeepReserve(state string) Room {
	path, size := filepath.Join(state, reserveFile), int64(0)
	if info, err := os.Stat(path); err == nil {
		size = info.Size()
	}
	switch free, _ := freeBytes(state); {
	case free < leastRoom && !canTake(state, leastRoom):
		if size > stopReserve && os.Truncate(path, stopReserve) == nil {
			return LastRoom
		}
		_ = os.Remove(path) // there may be none
		return NoRoom
	case size == reserveSize:
	case free >= 2*reserveSize:
		fillReserve(path)
	default:
		return LastRoom
	}
	return HasRoom
}

// fillReserve ignores errors, because a daemon works without a reserve too.
func fillReserve(path string) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	var st unix.Stat_t
	if unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, reserveSize) == nil && unix.Fstat(int(f.Fd()), &st) == nil && st.Blocks*512 >= reserveSize {
		_ = f.Truncate(reserveSize)
		return
	}
	// Some file systems lack that call, and ZFS accepts it without allocating anything. ZFS would also compress zeros away.
	_, _ = io.CopyN(f, rand.Reader, reserveSize)
}

// CanStartEtcd reports whether the drive has room for that. It spends the reserve if that is needed.
func CanStartEtcd(state string) bool {
	need := int64(StartRoom)
	left, _ := filepath.Glob(filepath.Join(state, EtcdDir, "member", "wal", "*.tmp")) // a crash leaves them, and etcd deletes them first
	for _, path := range left {
		if info, err := os.Stat(path); err == nil {
			need = max(need-info.Size(), StartRoom/4)
		}
	}
	if canTake(state, need) {
		return true
	}
	return os.Remove(filepath.Join(state, reserveFile)) == nil && canTake(state, need)
}

// freeBytes returns the space for any user, and that for root. A file system that does not report them counts as empty.
func freeBytes(dir string) (free, forRoot int64) {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil || st.Blocks == 0 {
		return 1 << 62, 1 << 62
	}
	return int64(st.Bavail) * int64(st.Bsize), int64(st.Bfree) * int64(st.Bsize)
}

// canTake reports whether this process can create a file of some bytes. Only a trial shows quotas, a lack of inodes, and the
// blocks that are kept for root.
func canTake(dir string, bytes int64) bool {
	free, forRoot := freeBytes(dir)
	if max(free, forRoot) < bytes {
		return false
	}
	f, err := os.CreateTemp(dir, ".room-*")
	if err != nil {
		return !IsFull(err) // whatever else is wrong shows elsewhere
	}
	defer f.Close()
	_ = os.Remove(f.Name()) // it was just created
	if free >= bytes {
		return !IsFull(unix.Fallocate(int(f.Fd()), 0, 0, 4096))
	}
	return unix.Fallocate(int(f.Fd()), 0, 0, bytes) == nil
}
