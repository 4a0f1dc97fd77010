// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"tandem/internal/machine/event"
)

// A disk leaves the last space of its file system alone. It says that it is full, and takes the same write when there is room.
func TestFullDisk(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=4m"); err != nil {
		t.Skip("a small file system needs root:", err)
	}
	defer func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }()
	path, ballast := filepath.Join(dir, "disk.raw"), filepath.Join(dir, "ballast")
	if err := errors.Join(os.WriteFile(path, bytes.Repeat([]byte{1}, 1<<20), 0o600), os.Truncate(path, 8<<20),
		os.WriteFile(ballast, make([]byte, 3<<20-32<<10), 0o600)); err != nil {
		t.Fatal(err)
	}
	woken := make(chan struct{}, 1)
	d, err := Open(path, Options{Raw: true}, func() { woken <- struct{}{} })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.Close() }()
	write := func(off uint64, full bool) {
		t.Helper()
		d.Submit(event.DiskRequest{ID: 1, Op: event.DiskWrite, Offset: off, Length: 4096, Data: make([]byte, 4096)})
		<-woken
		if done, _ := d.Poll(); done.Full != full || (done.Status != event.DiskOK) != full {
			t.Errorf("a write at %d: %+v", off, done)
		}
	}
	write(0, false)
	write(1<<20-512, true)
	write(4<<20, true)
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	write(4<<20, false)
}

// Data that a flush could not write is lost, so nobody may wait for space and then report success.
func TestFailedFlushIsNotFull(t *testing.T) {
	f := &File{}
	if err := f.synced(unix.ENOSPC); err == nil || IsFull(err) || !IsFull(unix.EDQUOT) {
		t.Errorf("the flush has returned %v", err)
	}
}

// mountNew makes a file system of 400 MiB, and mounts it. Its loop device ends with the mount.
func mountNew(t *testing.T, mkfs ...string) (dir string) {
	image := filepath.Join(t.TempDir(), "image")
	dir = t.TempDir()
	succeed(t, errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 400<<20)))
	for _, words := range [][]string{append(mkfs, image), {"mount", "-o", "loop", image, dir}} {
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			t.Skipf("%s needs root and a loop device: %v: %s", words, err, out)
		}
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

func succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Overwriting a block leaves the reserve alone wherever it takes new space: if another file shares the block, or if the file
// system never writes in place. Elsewhere it succeeds on a full drive.
func TestOverwritesKeepTheReserve(t *testing.T) {
	for name, c := range map[string]struct {
		mkfs            []string
		shared, refused bool
	}{
		"XFS":         {[]string{"mkfs.xfs", "-q", "-m", "reflink=1"}, false, false},
		"XFS, shared": {[]string{"mkfs.xfs", "-q", "-m", "reflink=1"}, true, true},
		"Btrfs":       {[]string{"mkfs.btrfs", "-q"}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			dir, data := mountNew(t, c.mkfs...), bytes.Repeat([]byte{1}, 1<<20)
			path := filepath.Join(dir, "disk.raw")
			succeed(t, os.WriteFile(path, data, 0o600))
			f, err := OpenFile(path, Options{Replica: true})
			succeed(t, err)
			defer f.Close()
			other, err := os.Create(filepath.Join(dir, "other"))
			succeed(t, err)
			defer other.Close()
			if c.shared { // only the disk's last block, behind blocks of its own
				succeed(t, unix.IoctlFileCloneRange(int(other.Fd()), &unix.FileCloneRange{Src_fd: int64(f.f.Fd()), Src_offset: 1<<20 - 4096, Src_length: 4096}))
			}
			free, _ := checkFree(other, 0, true)
			succeed(t, errors.Join(unix.Fallocate(int(other.Fd()), 0, 4096, int64(free-KeepFree/2)), unix.Syncfs(int(other.Fd()))))
			if err := f.WriteAt(data, 0); IsFull(err) != c.refused || err != nil && !c.refused {
				free, _ = checkFree(other, 0, true)
				t.Errorf("with %d MiB free, a write has returned %v", free>>20, err)
			}
			succeed(t, errors.Join(other.Truncate(4096), unix.Syncfs(int(other.Fd())), f.WriteAt(data, 0)))
		})
	}
}

// Btrfs counts written data only when it has committed it. A disk that is written without a flush still leaves the reserve.
func TestUncountedWritesKeepTheReserve(t *testing.T) {
	path := filepath.Join(mountNew(t, "mkfs.btrfs", "-q"), "disk.raw")
	succeed(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 1<<30)))
	f, err := OpenFile(path, Options{Replica: true})
	succeed(t, err)
	defer f.Close()
	for off, data := uint64(0), bytes.Repeat([]byte{1}, 1<<20); err == nil; off += 1 << 20 {
		err = f.WriteAt(data, off)
	}
	succeed(t, unix.Syncfs(int(f.f.Fd())))
	if free, _ := checkFree(f.f, 0, true); !IsFull(err) || free < KeepFree*9/10 {
		t.Errorf("%d MiB are left after: %v", free>>20, err)
	}
}
