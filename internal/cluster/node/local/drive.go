// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/cluster/etcd"
)

// The directory for replicated disks often has a drive of its own. If that drive is not mounted, the
// directory is merely empty, and a resynchronization would fill the file system that etcd depends on.
// So a host remembers that the directory was a mount of its own, and writes no disk there while it is not.

// ownDriveFile exists in STATE if DisksDir has been seen on another mount than STATE.
const ownDriveFile = "disks.mounted"

// hasOwnDrive reports whether the disks are on another mount than the state directory.
func hasOwnDrive(state string) bool {
	var a, b unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, state, 0, unix.STATX_MNT_ID, &a) != nil || unix.Statx(unix.AT_FDCWD, filepath.Join(state, DisksDir), 0, unix.STATX_MNT_ID, &b) != nil {
		return false
	}
	if a.Mask&b.Mask&unix.STATX_MNT_ID != 0 {
		return a.Mnt_id != b.Mnt_id
	}
	return a.Dev_major != b.Dev_major || a.Dev_minor != b.Dev_minor
}

func hadOwnDrive(state string) bool {
	_, err := os.Stat(filepath.Join(state, ownDriveFile))
	return err == nil
}

// NoteDrive remembers that the disks have a drive of their own, if they have one now.
func NoteDrive(state string) {
	if !hadOwnDrive(state) && hasOwnDrive(state) {
		_ = etcd.WriteFile(filepath.Join(state, ownDriveFile), nil, 0o600) // the next scan tries again
	}
}

// CheckDriveMounted fails if the disks had a drive of their own, and it is not mounted.
func CheckDriveMounted(state string) error {
	if !hadOwnDrive(state) || hasOwnDrive(state) {
		return nil
	}
	return fmt.Errorf("the drive for %s is not mounted: mount it or its replacement there; to use the directory without a drive of its own, "+
		"run 'tandem disk accept-drive' on that host", filepath.Join(state, DisksDir))
}

// AcceptDrive lets this host keep replicated disks although their drive is no longer mounted.
func (lh *Host) AcceptDrive(context.Context) (struct{}, error) {
	if err := os.Remove(filepath.Join(lh.State, ownDriveFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return struct{}{}, err
	}
	return struct{}{}, nil
}

// ErrDriveHangs is the result of OnDrive for work that has not ended in time, or was not begun.
var ErrDriveHangs = errors.New("the drive for replicated disks does not respond: check the drives that hold it")

// driveTimeout is well below the time after which the other hosts take a silent daemon for down.
const driveTimeout = 2 * time.Second

// OnDrive does work on the drive for replicated disks for a caller that must not hang with it, such as a
// controller. Work that takes too long continues in the background, and no other work begins until it has ended.
func (lh *Host) OnDrive(work func() error) error {
	if lh.overdue.Load() > 0 {
		return ErrDriveHangs
	}
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = work()
	}()
	select {
	case <-done:
		return err
	case <-time.After(driveTimeout):
	}
	lh.overdue.Add(1)
	go func() {
		<-done
		lh.overdue.Add(-1)
	}()
	return ErrDriveHangs
}
