// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"errors"
	"os"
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
