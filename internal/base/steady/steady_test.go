// SPDX-License-Identifier: Apache-2.0

package steady

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newFile(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "disk")
	must(t, errors.Join(os.WriteFile(path, []byte("old"), 0o600), os.Truncate(path, 1<<20), os.Chtimes(path, time.Time{}, time.Unix(1, 0))))
	return path
}

// wantNoticed shows that a file counts as unchanged until change is called.
func wantNoticed(t *testing.T, path string, change func() error) {
	t.Helper()
	s, err := Take(t.Context(), path)
	must(t, err)
	must(t, s.Check(t.Context()))
	must(t, change())
	if err := s.Check(t.Context()); !errors.Is(err, ErrChanged) {
		t.Errorf("after the change: %v", err)
	}
}

func overwrite(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte("new"), 1<<19)
	return errors.Join(err, f.Sync(), f.Close())
}

// A change is noticed although it leaves the size and the modification time as they were, and so is a file that is replaced or removed.
func TestChanges(t *testing.T) {
	path := newFile(t)
	wantNoticed(t, path, func() error { return errors.Join(overwrite(path), os.Chtimes(path, time.Time{}, time.Unix(1, 0))) })
	wantNoticed(t, path, func() error { return os.Rename(newFile(t), path) })
	wantNoticed(t, path, func() error { return os.Remove(path) })
}

// A write to a mapped page that is dirty already changes no time, and is noticed.
func TestMappedFile(t *testing.T) {
	path := newFile(t)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	memory, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, errors.Join(err, f.Close()))
	defer func() { must(t, unix.Munmap(memory)) }()
	memory[0]++
	wantNoticed(t, path, func() error { memory[0]++; return nil })
}

// A write to a block device is noticed, although it goes past this host's page cache.
func TestBlockDevice(t *testing.T) {
	path := newFile(t)
	out, err := exec.Command("losetup", "--find", "--show", path).Output()
	if err != nil {
		t.Skip("no loop device:", err)
	}
	device := strings.TrimSpace(string(out))
	defer func() { must(t, exec.Command("losetup", "--detach", device).Run()) }()
	reader, err := os.Open(device) // keeps the cache
	must(t, err)
	defer reader.Close()
	wantNoticed(t, device, func() error { return overwrite(path) })
}
