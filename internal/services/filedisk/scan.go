// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"tandem/internal/core/world/checksum"
)

// PieceSize is how many bytes of a disk are verified at once.
const PieceSize = 1 << 20

// Damage counts the sectors that can't be read or do not match their checksums.
type Damage struct {
	Sectors uint64 `json:"sectors"`
	First   uint64 `json:"first_byte"`
}

// Add counts further damage.
func (d *Damage) Add(more Damage) {
	if more.Sectors > 0 && (d.Sectors == 0 || more.First < d.First) {
		d.First = more.First
	}
	d.Sectors += more.Sectors
}

// Scanned is what the drive holds in one piece of a disk.
type Scanned struct {
	Finding
	Offset uint64
	Read   uint64 // bytes; none in a hole
	Next   uint64 // the next piece that may hold something, or the size of the disk

	piece   checksum.Piece
	missing checksum.Sums // for the sectors that have none; nil if all have one
}

// Unsealed reports whether a sector lacks its checksum.
func (s Scanned) Unsealed() bool { return s.missing != nil }

// Time returns how long the piece may take at a rate in bytes a second.
func (s Scanned) Time(rate uint64) time.Duration {
	return time.Duration(s.Read * uint64(time.Second) / rate)
}

// scan reads the piece at an offset. A sector that has lost its checksum gets back the one that an earlier finding expects, if it is unchanged.
func (f *File) scan(off uint64, earlier Finding) (Scanned, error) {
	n := min(PieceSize, f.Size()-off)
	encoded, next, err := f.inspect(off, n)
	s := Scanned{Offset: off, Next: next}
	if next < f.Size() {
		s.Next -= next % PieceSize
	}
	if err != nil || encoded == nil && earlier.Sectors == 0 {
		return s, err
	}
	s.Read = n
	s.piece, err = checksum.Decode(encoded, n)
	lacks := func(i int, sum checksum.Sum) {
		if s.missing == nil {
			s.missing = checksum.Blank(n)
		}
		s.missing.Set(i, sum)
	}
	for i, expected := range earlier.remaining(s.piece.Data, off) {
		if s.piece.Sums.At(i) == checksum.Unknown {
			s.piece.Sums.Set(i, expected)
			lacks(i, expected)
		}
	}
	for i := range s.piece.Sums.Len() {
		switch stored, found := s.piece.Sums.At(i), checksum.Of(s.piece.Data[i*checksum.Sector:][:checksum.Sector]); stored {
		case found:
		case checksum.Unknown:
			lacks(i, found)
		default:
			s.add(off+uint64(i)*checksum.Sector, stored, found)
		}
	}
	return s, err
}

// ErrChanging says that somebody else is writing to a disk, so that it can't be verified now.
var ErrChanging = errors.New("the disk is being changed")

// Scan verifies the piece at an offset, and gives its sectors the checksums that they lack. With gapsOnly it skips a piece that lacks none.
func (c *Checks) Scan(off uint64, gapsOnly bool) (Scanned, error) {
	if n := min(PieceSize, c.file.Size()-off); gapsOnly && c.file.sums.hasAll(off, n) {
		return Scanned{Offset: off, Next: off + n}, nil
	}
	s, err := c.scan(c.locks.lock(off, off+PieceSize), off)
	if err == nil && s.Sectors > 0 && c.file.system == remote {
		all := c.locks.lockAll()
		c.beforeVerdict()
		s, err = c.scan(all, off)
	}
	return s, err
}

func (c *Checks) scan(locked *lockedRange, off uint64) (Scanned, error) {
	defer c.locks.unlock(locked)
	c.mu.Lock()
	delete(c.findings.doubted, off)
	earlier := c.findings.damaged[off]
	c.mu.Unlock()
	s, err := c.file.scan(off, earlier)
	if err == nil && c.file.sums.unused() {
		err = cmp.Or(c.Trouble(), errNoSums)
	}
	if err == nil && (s.Sectors > 0 || s.Unsealed()) {
		_, isForeign := c.foreign()
		c.mu.Lock()
		if isForeign || c.holders == 0 && time.Since(c.unquiet) < restTime {
			err = ErrChanging
		}
		c.mu.Unlock()
	}
	c.mu.Lock()
	if err == nil {
		c.findings.note(off, s.Finding)
		s.Next = c.findings.damaged.next(s)
	} else {
		c.findings.doubt(off, 1)
	}
	c.mu.Unlock()
	if err == nil && s.Unsealed() {
		err = c.file.sums.add(s.missing, off)
		c.file.sums.skipped.CompareAndSwap(false, err != nil)
	}
	return s, err
}

// maxFindings bounds the damaged pieces that are remembered for a disk.
const maxFindings = 4096

// findings are the pieces of a disk that are known to be damaged. One is forgotten only when a scan finds it sound.
type findings struct {
	damaged damagedPieces
	doubted map[uint64]bool // pieces that must be scanned: a read has failed there, or they are damaged and were written
}

// note takes the result of a scan of the piece at an offset.
func (l *findings) note(off uint64, f Finding) {
	if delete(l.damaged, off); f.Sectors > 0 && len(l.damaged) < maxFindings {
		l.damaged[off] = f
	}
}

// within returns the findings of the pieces that a range touches.
func (l *findings) within(off, n uint64) (list []Finding) {
	for at := off - off%PieceSize; at < off+n && len(l.damaged) > 0; at += PieceSize {
		if f, is := l.damaged[at]; is {
			list = append(list, f)
		}
	}
	return list
}

// overwritten notes that a range holds what a client has written, even if that equals the bad content.
func (l *findings) overwritten(off, n uint64) {
	for _, f := range l.within(off, n) {
		l.damaged[f.First-f.First%PieceSize] = f.without(func(at uint64, _ checksum.Sum) bool { return at >= off && at < off+n })
	}
}

func (l *findings) suspect(off, n uint64) {
	for at := off - off%PieceSize; at < off+n && len(l.doubted) < maxFindings; at += PieceSize {
		l.doubted = with(l.doubted, at, true)
	}
}

func (l *findings) doubt(off, n uint64) {
	for at := off - off%PieceSize; at < off+n && len(l.damaged) > 0; at += PieceSize {
		if _, is := l.damaged[at]; is {
			l.doubted = with(l.doubted, at, true)
		}
	}
}

func (l *findings) doubtAll() {
	for at := range l.damaged {
		l.doubted = with(l.doubted, at, true)
	}
}

func with[V any](m map[uint64]V, key uint64, value V) map[uint64]V {
	if m == nil {
		m = map[uint64]V{}
	}
	m[key] = value
	return m
}

// Damaged returns the damage of each piece, in ascending order. If the list is full, there may be more.
func (c *Checks) Damaged() (list []Finding, full bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, off := range slices.Sorted(maps.Keys(c.findings.damaged)) {
		list = append(list, c.findings.damaged[off])
	}
	return list, len(list) == maxFindings
}

// Doubted returns the pieces whose state may differ from what Damaged says.
func (c *Checks) Doubted() []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.findings.doubted))
}

// TakeGaps reports whether data may have been left without checksums since the last call.
func (c *Checks) TakeGaps() (gaps bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	gaps, c.gaps = c.file.sums.skipped.Swap(false) || c.gaps, false
	return gaps
}
