// SPDX-License-Identifier: Apache-2.0

package local

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// A daemon survives a full drive on its reserve, stops etcd with the rest of it, and starts it only when that would not fill the drive again.
func TestReserve(t *testing.T) {
	state := t.TempDir()
	if err := unix.Mount("tmpfs", state, "tmpfs", 0, "size=100m"); err != nil {
		t.Skip("a small file system needs root:", err)
	}
	defer func() { _ = unix.Unmount(state, unix.MNT_DETACH) }()
	other, err := os.Create(filepath.Join(state, "other"))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	for i, want := range []Room{HasRoom, LastRoom, NoRoom} {
		if got := KeepReserve(state); got != want {
			t.Fatalf("after the drive was filled %d times: %d", i, got)
		}
		if free, _ := freeBytes(state); free < stopReserve {
			t.Fatalf("%d bytes are left for etcd", free)
		}
		for err = nil; err == nil; {
			_, err = other.Write(make([]byte, 1<<20))
		}
	}
	if CanStartEtcd(state) || other.Truncate(0) != nil || !CanStartEtcd(state) || KeepReserve(state) != HasRoom {
		t.Error("etcd starts on a full drive, or not on an empty one")
	}
}

// On a file system that can't allocate space in advance, the reserve consists of data that no compression removes.
func TestReserveWithoutFallocate(t *testing.T) {
	state := t.TempDir()
	if err := unix.Mount("ramfs", state, "ramfs", 0, ""); err != nil {
		t.Skip("such a file system needs root:", err)
	}
	defer func() { _ = unix.Unmount(state, unix.MNT_DETACH) }()
	KeepReserve(state)
	b, err := os.ReadFile(filepath.Join(state, reserveFile))
	if zeros := bytes.Count(b, []byte{0}); err != nil || len(b) != reserveSize || zeros > len(b)/100 {
		t.Errorf("the reserve has %d bytes, of which %d are zeros: %v", len(b), zeros, err)
	}
}
