// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/core/world/changes"
	"tandem/internal/machine/event"
)

// trackedFile is a tracked disk of 64 MiB that a test works on.
type trackedFile struct {
	Tracked
	t     *testing.T
	path  string
	woken chan struct{}
}

func newTrackedFile(t *testing.T) *trackedFile {
	f := &trackedFile{t: t, path: filepath.Join(t.TempDir(), "disk.raw"), woken: make(chan struct{}, 100)}
	f.must(os.WriteFile(f.path, nil, 0o600))
	f.must(os.Truncate(f.path, 64<<20))
	f.open()
	t.Cleanup(func() { f.Close() })
	return f
}

func (f *trackedFile) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *trackedFile) open() {
	var err error
	f.Tracked, err = OpenTracked(f.path, func() { f.woken <- struct{}{} })
	f.must(err)
}

// crash closes the disk, and leaves its bitmap as it was before.
func (f *trackedFile) crash() {
	for f.intents.unsynced.Load() > 0 {
		time.Sleep(time.Millisecond)
	}
	f.must(f.intents.save(openWithSums))
	open, err := os.ReadFile(f.path + IntentsSuffix)
	f.must(errors.Join(err, f.Close(), os.WriteFile(f.path+IntentsSuffix, open, 0o600)))
}

func (f *trackedFile) write(id, offset uint64) {
	if f.do(event.DiskRequest{ID: id, Op: event.DiskWrite, Offset: offset, Length: 512, Data: slices.Repeat([]byte{1}, 512)}).Status != event.DiskOK {
		f.t.Fatal(f.Fault())
	}
}

func (f *trackedFile) do(r event.DiskRequest) event.DiskDone {
	for f.Submit(r); ; <-f.woken {
		if done, ok := f.Poll(); ok {
			return done
		}
	}
}

func (f *trackedFile) survey(paired bool) changes.Bitmap {
	for found := f.Survey(paired); ; <-f.woken {
		if blocks, _, ok := found.Poll(); ok {
			return blocks
		}
	}
}

// A region is in the bitmap's file by the time that a write to it is done, and leaves it when the
// write is settled. A copy without a common pairing is surveyed for its data.
func TestIntents(t *testing.T) {
	f := newTrackedFile(t)
	f.intents.with(func(s *changes.Set) { s.Pair(7) }) // Pair would save in the background, and so perhaps the writes too
	f.must(f.intents.save(openWithSums))
	f.write(1, 3<<20)
	f.write(2, 40<<20)
	stored, err := os.ReadFile(f.path + IntentsSuffix)
	f.must(err)
	if bits := stored[intentsOffset:]; bits[0] != 1<<3 || bits[5] != 1 {
		t.Errorf("the file has %x", bits)
	}
	f.Settle(2)
	f.crash()
	f.open()
	changed, data := f.survey(true), f.survey(false)
	if !slices.Equal(f.Pairings(), []uint64{7}) || changed.Count() != changes.RegionBlocks || !changed.Has(40*changes.RegionBlocks) {
		t.Errorf("after a crash: pairings %v, %d blocks changed", f.Pairings(), changed.Count())
	}
	if !data.Has(3*changes.RegionBlocks) || !data.Has(40*changes.RegionBlocks) || data.Has(20*changes.RegionBlocks) {
		t.Errorf("%d blocks have data", data.Count())
	}
}

// The bitmap counts only for the very file that it was kept for, and only if it is whole.
func TestIntentsDistrusted(t *testing.T) {
	for name, c := range map[string]struct {
		meddle func(path string) error
		paired bool
	}{
		"untouched":      {func(string) error { return nil }, true},
		"modified":       {func(path string) error { return os.Chtimes(path, time.Time{}, time.Now().Add(time.Hour)) }, false},
		"bitmap is gone": {func(path string) error { return os.Remove(path + IntentsSuffix) }, false},
		"bitmap is cut":  {func(path string) error { return os.Truncate(path+IntentsSuffix, intentsOffset+1) }, false},
		"header is damaged": {func(path string) error {
			b, _ := os.ReadFile(path + IntentsSuffix)
			b[50] ^= 1
			return os.WriteFile(path+IntentsSuffix, b, 0o600)
		}, false},
		"restored from a copy": {func(path string) error {
			old, _ := os.Stat(path)
			if err := atomicfile.Write(path, 0o600, make([]byte, old.Size())); err != nil {
				return err
			}
			return os.Chtimes(path, time.Time{}, old.ModTime())
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTrackedFile(t)
			f.Pair(7)
			f.write(1, 0)
			f.must(f.Close())
			f.must(c.meddle(f.path))
			if f.open(); (len(f.Pairings()) > 0) != c.paired {
				t.Errorf("pairings %v", f.Pairings())
			}
		})
	}
}

// named makes the disk's present content the base with a name, and waits until the file says so.
func (f *trackedFile) named(mark, base uint64) {
	f.NameBase(mark, base)
	for _, known := f.SinceBase(base); !known; _, known = f.SinceBase(base) {
		time.Sleep(time.Millisecond)
	}
	f.must(f.intents.save(openWithSums))
}

// A disk remembers what was written since a base, also without a pairing and across a power loss. It does not once
// anybody else has had it open.
func TestSinceBase(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(f *trackedFile, bitmap []byte) error // bitmap is the file as it was when the last write was done
		known     bool
	}{
		"a clean stop": {func(*trackedFile, []byte) error { return nil }, true},
		"a power loss": {func(f *trackedFile, bitmap []byte) error { return os.WriteFile(f.path+IntentsSuffix, bitmap, 0o600) }, true},
		"another program": {func(f *trackedFile, _ []byte) error {
			return os.Chtimes(f.path, time.Time{}, time.Now().Add(time.Hour))
		}, false},
		"an older release": {func(f *trackedFile, bitmap []byte) error {
			clear(bitmap[sinceNameOffset:generationOffset])
			return os.WriteFile(f.path+IntentsSuffix, bitmap, 0o600)
		}, false},
	} {
		f := newTrackedFile(t)
		f.MarkBase(1)
		f.write(1, 1<<20)
		f.named(1, 77)
		f.MarkBase(2)
		f.write(2, 2<<20)
		f.named(2, 88)
		f.MarkBase(3) // of a base that is never stored
		f.write(3, 9<<20)
		bitmap, err := os.ReadFile(f.path + IntentsSuffix)
		f.must(errors.Join(err, f.Close(), c.meanwhile(f, bitmap)))
		f.open()
		_, older := f.SinceBase(77)
		if written, known := f.SinceBase(88); older || known != c.known || known && !slices.Equal(written, []byte{1 << 2, 1 << 1, 0, 0, 0, 0, 0, 0}) {
			t.Errorf("after %s: known %v, written %x, the older base known %v", name, known, written, older)
		}
	}
}
