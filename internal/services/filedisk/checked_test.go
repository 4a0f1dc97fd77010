// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A disk that never rests still clears the bits of what is no longer written, so a crash voids only the checksums of recent writes.
// Scattered writes need few syncs of the bitmap.
func TestBusyDiskSettles(t *testing.T) {
	const size = 1 << 30
	path := filepath.Join(t.TempDir(), "disk.raw")
	succeed(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size)))
	f, err := OpenFile(path, Options{})
	succeed(t, err)
	defer f.Close()
	c, sector := f.KeepChecksums(path, nil, time.Time{}), make([]byte, SectorSize)
	defer c.Hold()()
	for off := uint64(0); off < size; off += PieceSize {
		succeed(t, f.WriteAt(sector, off))
	}
	if c.saves > 64 {
		t.Errorf("1024 regions have needed %d saves", c.saves)
	}
	for i, now := 0, time.Now(); i < 12; i, now = i+1, now.Add(settleTime) {
		succeed(t, f.WriteAt(sector, 0))
		c.Tend(now)
	}
	if stored := c.intents.stored; c.resting || !stored.covers(0, SectorSize) || stored.hasAny(PieceSize, size) {
		t.Errorf("the bitmap is %x", stored)
	}
}

// reopen puts another opening of the same file behind each descriptor.
func reopen(t *testing.T, flags int, files ...*os.File) {
	for _, f := range files {
		again, err := os.OpenFile(f.Name(), flags, 0)
		succeed(t, err)
		succeed(t, errors.Join(unix.Dup3(int(again.Fd()), int(f.Fd()), unix.O_CLOEXEC), again.Close()))
	}
}

// A disk is written while another drive fails that has its checksums. Those writes never look damaged afterwards. If that drive recovers
// while the disk is open, the other checksums are used again.
func TestStateDriveFails(t *testing.T) {
	const old, recent = 1 << 20, 5 << 20
	for _, recovers := range []bool{true, false} {
		state, err := os.MkdirTemp("/dev/shm", "tandem-test-")
		if err != nil {
			t.Skip("there is no second file system:", err)
		}
		t.Cleanup(func() { os.RemoveAll(state) })
		path, sector := filepath.Join(t.TempDir(), "disk.raw"), bytes.Repeat([]byte{1}, SectorSize)
		succeed(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 8<<20)))
		open := func() (*File, *Checks) {
			f, err := OpenFile(path, Options{})
			succeed(t, err)
			c := f.KeepChecksums(filepath.Join(state, "disk"), nil, time.Time{})
			c.Hold()
			return f, c
		}
		f, _ := open()
		succeed(t, errors.Join(f.WriteAt(sector, old), f.WriteAt(sector, recent), f.Close()))
		f, c := open()
		if !c.apart {
			t.Skip("there is no second file system")
		}
		succeed(t, f.WriteAt(sector, 0))
		reopen(t, os.O_RDONLY, c.intents.file, f.sums.file)
		succeed(t, errors.Join(f.WriteAt(bytes.Repeat([]byte{2}, SectorSize), recent), f.Zero(0, SectorSize, true), f.Sync()))
		if c.Tend(time.Now()); c.Trouble() == nil {
			t.Error("the lack of checksums is not reported")
		}
		if recovers {
			reopen(t, os.O_RDWR, c.intents.file, f.sums.file)
			c.Tend(time.Now().Add(settleTime))
			_, err = f.f.WriteAt([]byte{9}, old)
			if succeed(t, err); !errors.Is(f.ReadAt(sector, old), ErrDamaged) {
				t.Error("the checksums of other data are lost")
			}
		} else {
			succeed(t, f.Close())
			f, c = open()
		}
		succeed(t, errors.Join(c.Trouble(), f.ReadAt(sector, recent), f.ReadAt(sector, 0), f.Close()))
	}
}

// Checksums are erased also on a file system that can't punch holes.
func TestEraseWithoutHoles(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("ramfs", dir, "ramfs", 0, ""); err != nil {
		t.Skip("such a file system needs root:", err)
	}
	defer func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }()
	file, err := os.Create(filepath.Join(dir, "disk"+SumsSuffix))
	succeed(t, err)
	defer file.Close()
	s, data := &sums{file: file}, bytes.Repeat([]byte{1}, 2*SectorSize)
	succeed(t, errors.Join(s.written(data, 0, nil), s.forget(SectorSize, 1<<30)))
	if !s.hasAll(0, SectorSize) || s.hasAll(SectorSize, SectorSize) {
		t.Error("the wrong checksums are left")
	}
}

// Another program's write is no damage, however soon it follows the last client's, and also if the disk is just coming to rest.
func TestForeignWriteRightAfterOurs(t *testing.T) {
	for _, rests := range []bool{false, true} {
		path, sector := filepath.Join(t.TempDir(), "disk.raw"), bytes.Repeat([]byte{1}, SectorSize)
		succeed(t, os.WriteFile(path, make([]byte, SectorSize), 0o600))
		f, err := OpenFile(path, Options{})
		succeed(t, err)
		c := f.KeepChecksums(path, nil, time.Time{})
		release := c.Hold()
		succeed(t, f.WriteAt(sector, 0))
		release()
		ours, err := os.Stat(path)
		succeed(t, errors.Join(err, os.WriteFile(path, make([]byte, SectorSize), 0o600)))
		succeed(t, os.Chtimes(path, time.Time{}, ours.ModTime().Add(time.Microsecond)))
		if rests && c.rest() == nil {
			t.Error("the disk rests with a stamp that is not ours")
		}
		succeed(t, errors.Join(f.ReadAt(sector, 0), f.Close()))
	}
}
