// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"errors"
	"fmt"

	"tandem/internal/base/sparse"
	"tandem/internal/core/world"
	"tandem/internal/core/world/changes"
)

// Tracked is a Disk that keeps a write-intent bitmap beside its file. It implements
// world.TrackedDisk.
type Tracked struct{ *Disk }

// OpenTracked opens one copy of a replicated disk.
func OpenTracked(path string, wake func()) (Tracked, error) {
	return openTracked(path, Options{}, wake)
}

func openTracked(path string, o Options, wake func()) (Tracked, error) {
	o.Raw, o.Replica = true, true
	d, err := Open(path, o, wake)
	if err != nil {
		return Tracked{}, err
	}
	t, err := loadIntents(path, d.file)
	if err == nil {
		err = t.openSums(path)
	}
	if err != nil {
		return Tracked{}, errors.Join(fmt.Errorf("disk %s: %w", path, err), d.Close())
	}
	d.intents, d.file.sums = t, t.sums
	return Tracked{d}, nil
}

// TrackedFiles returns what follows the path of a Tracked disk in the names of its files, beginning with the disk's own.
func TrackedFiles() []string { return []string{"", SumsSuffix, IntentsSuffix, ArrivedSuffix} }

// AddSums gives checksums to a file that has just been written, and is to become a Tracked disk.
func AddSums(path string) error {
	t, err := OpenTracked(path, func() {})
	if err != nil {
		return err
	}
	b := make([]byte, 1<<20)
	for start, end := range sparse.Ranges(t.file.f, t.Size()) {
		for off := start; off < end && err == nil; off += uint64(len(b)) {
			piece := b[:min(uint64(len(b)), end-off)]
			_, err = t.file.f.ReadAt(piece, int64(off))
			err = t.file.sums.written(piece, off, err)
		}
	}
	return errors.Join(err, t.Close())
}

// Closed reports whether Close was called.
func (t Tracked) Closed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.closed
}

// Grow makes the disk at least so many bytes large, before it is used.
func (t Tracked) Grow(size uint64) error { return t.file.Grow(size) }

// Pairings implements world.TrackedDisk.
func (t Tracked) Pairings() (list []uint64) {
	t.intents.with(func(s *changes.Set) { list = s.Pairings() })
	return list
}

// Pair implements world.TrackedDisk.
func (t Tracked) Pair(pairing uint64) { t.change(func(s *changes.Set) { s.Pair(pairing) }) }

// Unpair implements world.TrackedDisk.
func (t Tracked) Unpair() {
	t.change(func(s *changes.Set) {
		s.Unpair()
		t.intents.since.base, t.intents.since.mark = 0, 0
	})
}

// Settle implements world.TrackedDisk.
func (t Tracked) Settle(floor uint64) {
	t.intents.unsynced.Add(1)
	t.intents.with(func(s *changes.Set) { s.Settle(floor) })
	t.running.Go(func() {
		if t.file.sums.sync() == nil { // otherwise the file keeps its bits until the disk is opened again
			t.intents.unsynced.Add(-1)
		}
		_ = t.intents.save(openWithSums)
	})
}

// Suspect implements world.TrackedDisk.
func (t Tracked) Suspect(offset, length uint64) {
	t.change(func(s *changes.Set) { s.Add(0, offset, length) })
}

// Expect notes a range that is about to be written, so that one update of the bitmap serves many writes.
func (t Tracked) Expect(offset, length uint64) {
	t.intents.with(func(s *changes.Set) { s.Add(0, offset, length) })
}

// change changes the set and saves it in the background. Until then the file describes an earlier
// state that is still true, so a failure only makes the next resynchronization longer.
func (t Tracked) change(do func(*changes.Set)) {
	t.intents.with(do)
	t.running.Go(func() { _ = t.intents.save(openWithSums) })
}

// Survey implements world.TrackedDisk.
func (t Tracked) Survey(paired bool) world.Pending[changes.Bitmap] {
	found := make(survey, 1)
	t.running.Go(func() {
		var blocks changes.Bitmap
		if paired {
			t.intents.with(func(s *changes.Set) { blocks = s.Blocks(t.Size()) })
		} else {
			blocks = t.allocated()
		}
		found <- blocks
		t.wake()
	})
	return found
}

// allocated finds the blocks that are not holes. Where the file system can't tell, all are taken.
func (t Tracked) allocated() changes.Bitmap {
	size := t.Size()
	blocks := changes.NewBitmap(size)
	for s, lacks := t.file.arrival.nextMissing(0); lacks; s, lacks = t.file.arrival.nextMissing(s.End) {
		blocks.SetRange(s.Start, s.length())
	}
	for start, end := range sparse.Ranges(t.file.f, size) {
		blocks.SetRange(start, end-start)
	}
	return blocks
}

// survey is a world.Pending that a goroutine fills.
type survey chan changes.Bitmap

// Poll implements world.Pending.
func (s survey) Poll() (blocks changes.Bitmap, err error, ok bool) {
	select {
	case blocks = <-s:
		return blocks, nil, true
	default:
		return blocks, nil, false
	}
}
