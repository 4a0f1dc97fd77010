// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"tandem/internal/base/sparse"
	"tandem/internal/core/world/changes"
	"tandem/internal/core/world/checksum"
)

// # Why is there a checksum for each sector, instead of one for each settled region?
//
// A region's checksum would have to be computed by reading the region back, which blesses whatever damage it has by
// then, and a busy region would never have one. A sector's checksum is computed from the data that the guest writes,
// and any read can be checked against it. It needs no sync of its own, because the bitmap says where it may be stale
// after a crash.

// SumsSuffix ends the name of the sparse file that holds the checksums of a Tracked disk. It begins with
// sumsMagic and the time at which the disk's file was last modified when it was closed. The checksum of each
// sector follows from sumsOffset on.
//
// A write does not wait for its checksums to be durable. They are synced before the write-intent bitmap
// forgets the write, so after a crash they are right in every region that the bitmap does not list.
const SumsSuffix = ".sums"

const (
	sumsMagic  = "tandem checksums 1\n"
	sumsOffset = 4096
)

// ErrDamaged is wrapped by the error of a read whose data does not match its checksums.
var ErrDamaged = errors.New("the data does not match its checksum; 'tandem disk verify' repairs it if another copy is sound")

var errNoSums = errors.New("its checksums could not be written")

// sums is that file. A nil *sums knows no checksum and stores none.
type sums struct {
	file *os.File
	lost atomic.Bool // the file could not be kept up to date, and is not used any more

	// recovers says that Checks erases the wrong checksums before it uses a lost file again, so the others can stay.
	recovers bool
	failure  atomic.Pointer[error] // why such a file was lost
	skipped  atomic.Bool           // some data has got no checksums, because the file did not take them

	complete bool // none was forgotten when the file was opened
}

func sumsHeader(modified int64) []byte {
	return binary.LittleEndian.AppendUint64([]byte(sumsMagic), uint64(modified))
}

func sumsPlace(off uint64) int64 { return int64(sumsOffset + off/checksum.Sector*checksum.Size) }

// openSums opens the checksums of a disk, and forgets those that its bitmap does not vouch for.
func openSums(path string, t *intents) (*sums, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	s := &sums{file: f}
	dropCache(f)
	switch {
	case s.closedWith(t):
		s.complete = true
	case t.header.Modified == openWithSums && t.set.Paired():
		err = s.kept(s.eraseRegions(t.stored))
	default:
		err = s.forgetAll()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return s, nil
}

// closedWith reports whether the checksums and the bitmap were closed together, and the disk is unchanged since.
func (s *sums) closedWith(t *intents) bool {
	want := sumsHeader(t.header.Modified)
	got := make([]byte, len(want))
	_, err := s.file.ReadAt(got, 0)
	return err == nil && t.header.Modified > 0 && bytes.Equal(got, want)
}

func (s *sums) eraseRegions(bits []byte) error {
	for i := range uint64(len(bits)) * 8 {
		if bits[i/8]>>(i%8)&1 == 0 {
			continue
		}
		if err := s.erase(i*changes.RegionSize, changes.RegionSize); err != nil {
			return err
		}
	}
	return nil
}

func (s *sums) forgetAll() error { return errors.Join(s.file.Truncate(0), s.file.Sync()) }

// kept takes the outcome of a change of the file. If it has failed, the disk continues without checksums.
// That is an error only if wrong ones might remain.
func (s *sums) kept(err error) error {
	if err == nil {
		return nil
	}
	if s.recovers {
		s.failure.Store(&err)
		s.lost.Store(true)
		return nil
	}
	s.lost.Store(true)
	if again := s.forgetAll(); again != nil {
		return fmt.Errorf("update the checksums in %s: %w", s.file.Name(), err)
	}
	return nil
}

func (s *sums) unused() bool { return s == nil || s.lost.Load() }

// load fills a list with the checksums from byte off of the disk on. Those that can't be read are unknown.
func (s *sums) load(list checksum.Sums, off uint64) {
	if !s.unused() {
		_, _ = s.file.ReadAt(list, sumsPlace(off)) // the file ends with the last checksum that is known
	}
}

// store takes the checksums of a write. If the file has no room for them, only that range goes without.
func (s *sums) store(list checksum.Sums, off uint64) error {
	if _, err := s.file.WriteAt(list, sumsPlace(off)); err == nil {
		return nil
	}
	s.skipped.Store(true)
	return s.forget(off, uint64(list.Len())*checksum.Sector)
}

// merge stores those checksums of a list that are known.
func (s *sums) merge(list checksum.Sums, off uint64) error {
	if s.unused() {
		return nil
	}
	return s.kept(s.add(list, off))
}

// add is merge for checksums that were missing, so a failure leaves no wrong one.
func (s *sums) add(list checksum.Sums, off uint64) error {
	stored := make(checksum.Sums, len(list))
	s.load(stored, off)
	stored.Merge(list)
	_, err := s.file.WriteAt(stored, sumsPlace(off))
	return err
}

// hasAll reports whether each sector of a range has a checksum.
func (s *sums) hasAll(off, n uint64) bool {
	list := checksum.Blank(n)
	s.load(list, off)
	for i := range list.Len() {
		if list.At(i) == checksum.Unknown {
			return false
		}
	}
	return true
}

// check compares data that was read with its checksums.
func (s *sums) check(data []byte, off uint64) error {
	if s.unused() || (off|uint64(len(data)))%checksum.Sector != 0 {
		return nil
	}
	p := checksum.Piece{Sums: checksum.Blank(uint64(len(data))), Data: data}
	s.load(p.Sums, off)
	if i := p.FirstDamaged(); i >= 0 {
		return fmt.Errorf("byte %d: %w", off+uint64(i)*checksum.Sector, ErrDamaged)
	}
	return nil
}

// written notes the data of a write, which may have failed halfway.
func (s *sums) written(data []byte, off uint64, failed error) error {
	switch {
	case s.unused():
		return failed
	case failed != nil, (off|uint64(len(data)))%checksum.Sector != 0:
		return errors.Join(failed, s.forget(off, uint64(len(data))))
	}
	return s.store(checksum.Compute(data), off)
}

// forget makes the checksums of a range of the disk unknown.
func (s *sums) forget(off, n uint64) error {
	if s.unused() || n == 0 {
		return nil
	}
	return s.kept(s.erase(off, n))
}

func (s *sums) erase(off, n uint64) error {
	start, end := sumsPlace(off), sumsPlace(off+n+checksum.Sector-1)
	err := retry(func() error {
		return unix.Fallocate(int(s.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, start, end-start)
	})
	if !unsupported(err) {
		return err
	}
	b := make([]byte, min(end-start, int64(len(zeros)))) // the file system has no holes to punch, as with NFS 3
	for err = nil; start < end && err == nil; start += int64(len(b)) {
		var got int
		if got, err = s.file.ReadAt(b[:min(end-start, int64(len(b)))], start); !bytes.Equal(b[:got], zeros[:got]) {
			if _, err := s.file.WriteAt(zeros[:got], start); err != nil {
				return err
			}
		}
	}
	return ignoreEOF(err)
}

// next returns the first byte of the disk at or after off that may have a checksum, or the disk's size.
func (s *sums) next(off, size uint64) uint64 {
	if s.unused() {
		return size
	}
	start, _ := sparse.Next(s.file, uint64(sumsPlace(off)), uint64(sumsPlace(size)))
	return (start - sumsOffset) / checksum.Size * checksum.Sector
}

// sync makes all checksums durable, or none.
func (s *sums) sync() error {
	if !s.lost.Load() {
		if err := s.kept(retry(func() error { return unix.Fdatasync(int(s.file.Fd())) })); !s.lost.Load() {
			return err
		}
	}
	if s.recovers {
		return errNoSums
	}
	return s.forgetAll()
}

// finish notes that the checksums describe the disk as it was modified last.
func (s *sums) finish(modified int64) error {
	if err := s.sync(); err != nil {
		return err
	}
	_, err := s.file.WriteAt(sumsHeader(modified), 0)
	return errors.Join(s.kept(err), s.sync())
}

// Checker checks what is read from the file of a Tracked disk that no VM has open. Its zero value accepts everything.
type Checker struct{ sums *sums }

// NewChecker returns the Checker for an open file of some bytes, which is to be closed after use. It checks
// nothing unless the file is a Tracked disk that was closed in order.
func NewChecker(file *os.File, size uint64) Checker {
	const flags = os.O_RDONLY | untrusted
	bitmap, err := os.OpenFile(file.Name()+IntentsSuffix, flags, 0)
	if err != nil {
		return Checker{}
	}
	defer bitmap.Close()
	t := &intents{disk: &File{f: file}, file: bitmap}
	t.disk.size.Store(size)
	stored, err := os.OpenFile(file.Name()+SumsSuffix, flags, 0)
	if err != nil {
		return Checker{}
	}
	if s := (&sums{file: stored}); t.load() == nil && s.closedWith(t) {
		return Checker{s}
	}
	stored.Close()
	return Checker{}
}

// Check returns an error that wraps ErrDamaged if data from byte off on does not match its checksums.
func (c Checker) Check(data []byte, off uint64) error { return c.sums.check(data, off) }

// Close releases the file of the checksums.
func (c Checker) Close() {
	if c.sums != nil {
		c.sums.file.Close()
	}
}
