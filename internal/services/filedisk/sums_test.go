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

	"tandem/internal/core/world/checksum"
	"tandem/internal/machine/event"
)

// rot changes a byte of the disk's file as a failing drive does, without a new time of modification.
func (f *trackedFile) rot(offset int64) {
	info, err := os.Stat(f.path)
	f.must(err)
	file, err := os.OpenFile(f.path, os.O_WRONLY, 0)
	f.must(err)
	_, err = file.WriteAt([]byte{99}, offset)
	f.must(errors.Join(err, file.Close(), os.Chtimes(f.path, time.Time{}, info.ModTime())))
}

func (f *trackedFile) damaged(offset uint64) bool {
	return f.do(event.DiskRequest{ID: 1000, Op: event.DiskRead, Offset: offset, Length: 4096}).Status != event.DiskOK
}

// Damaged data is not read, neither by the guest nor for a snapshot or a clone. A new write ends the damage.
func TestDamageIsNotRead(t *testing.T) {
	f := newTrackedFile(t)
	f.write(1, 512)
	f.rot(600)
	frozen, err := f.file.Freeze(t.TempDir())
	f.must(err)
	if err := frozen.ReadAt(make([]byte, 4096), 0); !f.damaged(0) || !errors.Is(err, ErrDamaged) {
		t.Errorf("the guest read damaged data, or a snapshot did: %v", err)
	}
	f.must(errors.Join(frozen.Close(), f.Close()))
	closed, err := os.Open(f.path)
	f.must(err)
	defer closed.Close()
	checker, data := NewChecker(closed, f.Size()), make([]byte, 4096)
	defer checker.Close()
	if _, err = closed.Read(data); err != nil || !errors.Is(checker.Check(data, 0), ErrDamaged) {
		t.Errorf("the closed disk passes as sound: %v", err)
	}
	f.open()
	if f.write(2, 512); f.damaged(0) {
		t.Error(f.Fault())
	}
	f.do(event.DiskRequest{ID: 3, Op: event.DiskDiscard, Length: 4096})
	if f.damaged(0) {
		t.Errorf("after a discard: %s", f.Fault())
	}
}

// A checksum counts only where nothing can have changed the data without it.
func TestChecksumsDistrusted(t *testing.T) {
	const settled, recent = 1 << 20, 5 << 20
	for name, c := range map[string]struct {
		end                         func(f *trackedFile)
		trustsSettled, trustsRecent bool
	}{
		"closed":           {func(f *trackedFile) { f.must(f.Close()) }, true, true},
		"crashed":          {(*trackedFile).crash, true, false},
		"crashed unpaired": {func(f *trackedFile) { f.Unpair(); f.crash() }, false, false},
		"changed by hand": {func(f *trackedFile) {
			f.must(errors.Join(f.Close(), os.Chtimes(f.path, time.Time{}, time.Now().Add(time.Hour))))
		}, false, false},
		"crashed in an older release": {func(f *trackedFile) {

			f.crash()
			header := f.intents.header
			header.Modified = 0
			bitmap, err := os.OpenFile(f.path+IntentsSuffix, os.O_WRONLY, 0)
			f.must(err)
			_, err = bitmap.Write(header.encode())
			f.must(errors.Join(err, bitmap.Close()))
		}, false, false},
	} {
		f := newTrackedFile(t)
		f.Pair(7)
		f.write(1, settled)
		f.write(2, recent)
		f.Settle(2)
		c.end(f)
		f.rot(settled)
		f.rot(recent)
		if f.open(); f.damaged(settled) != c.trustsSettled || f.damaged(recent) != c.trustsRecent {
			t.Errorf("%s: damage found in a settled region: %v, in a recent one: %v", name, f.damaged(settled), f.damaged(recent))
		}
	}
}

// An inspection returns damaged data with its checksums, and skips what has neither data nor checksums.
func TestInspect(t *testing.T) {
	f := newTrackedFile(t)
	const at, length = 40 << 20, 1 << 20
	inspect := func(offset uint64) (checksum.Piece, event.DiskDone) {
		done := f.do(event.DiskRequest{ID: 9, Op: event.DiskInspect, Offset: offset, Length: length})
		p, err := checksum.Decode(done.Data, length)
		f.must(err)
		return p, done
	}
	f.write(1, at+1024)
	if _, done := inspect(0); len(done.Data) > 0 || done.Offset != at {
		t.Errorf("a hole: %d bytes, and more at %d", len(done.Data), done.Offset)
	}
	f.must(f.file.zero(at, length, true)) // the file system has lost the data
	p, _ := inspect(at)
	if p.FirstDamaged() != 2 {
		t.Errorf("the first damaged sector is %d", p.FirstDamaged())
	}
	sums := checksum.Blank(length)
	sums.Set(0, 77)
	f.do(event.DiskRequest{ID: 2, Op: event.DiskSeal, Offset: at, Length: length, Data: sums})
	if p, _ = inspect(at); p.Sums.At(0) != 77 || !p.Damaged(2) {
		t.Errorf("after sealing: %x", p.Sums[:12])
	}
}

// The generation of a disk only grows, and belongs to its bitmap.
func TestGeneration(t *testing.T) {
	f := newTrackedFile(t)
	first := ReadGeneration(f.intents.file)
	f.must(f.Close())
	f.open()
	if next := ReadGeneration(f.intents.file); first.Series == 0 || next.Series != first.Series || next.Count < first.Count+2 {
		t.Errorf("%+v came after %+v", next, first)
	}
	f.must(errors.Join(f.Close(), os.Remove(f.path+IntentsSuffix)))
	if f.open(); ReadGeneration(f.intents.file).Series == first.Series {
		t.Error("a new bitmap continues the old series")
	}
}

// After a failed writeback the page cache holds data that the device does not. So a copy of a replicated
// disk begins with an empty cache.
func TestReplicaIsReadFromItsDevice(t *testing.T) {
	f := newTrackedFile(t)
	f.write(1, 0)
	f.must(f.Close())
	cached := func() bool {
		file, err := os.Open(f.path)
		f.must(err)
		defer file.Close()
		var pages unix.Cachestat_t
		if err := unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{Off: 8 << 20, Len: 4096}, &pages, 0); err != nil {
			t.Skip("this kernel does not report what is cached:", err)
		}
		return pages.Cache > 0
	}
	fill := func() *os.File {
		file, err := os.OpenFile(f.path, os.O_WRONLY, 0)
		f.must(err)
		_, err = file.WriteAt(make([]byte, 4096), 8<<20)
		f.must(errors.Join(err, file.Sync()))
		t.Cleanup(func() { file.Close() })
		return file
	}
	if dropCache(fill()); cached() {
		t.Skip("this file system keeps its files in the page cache")
	}
	fill()
	if f.open(); cached() {
		t.Error("a page that an earlier process has written is still cached")
	}
}

// A file that another program has written gets checksums for all its data.
func TestAddSums(t *testing.T) {
	const size, at = 8 << 20, 5<<20 + 512
	path, data := filepath.Join(t.TempDir(), "disk"), bytes.Repeat([]byte("data"), 128)
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(data, at); errors.Join(err, f.Truncate(size), AddSums(path)) != nil {
		t.Fatal("the file or its checksums can't be written")
	}
	sums := NewChecker(f, size)
	defer sums.Close()
	if good, bad := sums.Check(data, at), sums.Check(data, at+512); good != nil || !errors.Is(bad, ErrDamaged) {
		t.Errorf("the right data: %v; other data: %v", good, bad)
	}
}
