// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"iter"

	"tandem/internal/core/world/checksum"
)

// # Why is known damage kept apart from the checksums?
//
// Checksums are dropped whenever they are in doubt: after a crash, a copy of the file, or a write by another program. Computing them
// again would turn damage into good data. So a Finding describes the bad content, and a sector stays damaged for as long as it has that content.

// Finding is the damage in one piece of a disk. Its lists begin at First, have checksum.Unknown for each sound sector, and never change.
type Finding struct {
	Damage
	Expected checksum.Sums `json:"expected"` // as they were stored
	Found    checksum.Sums `json:"found"`    // of the bad content, which is zeros if it can't be read
}

// Equal reports whether two findings are the same.
func (f Finding) Equal(o Finding) bool {
	return f.Damage == o.Damage && bytes.Equal(f.Expected, o.Expected) && bytes.Equal(f.Found, o.Found)
}

// WithoutZeros leaves out the sectors whose bad content is zeros.
func (f Finding) WithoutZeros() Finding {
	ofZeros := checksum.Of(zeros[:checksum.Sector])
	return f.without(func(_ uint64, found checksum.Sum) bool { return found == ofZeros })
}

func (f Finding) without(drop func(at uint64, found checksum.Sum) bool) Finding {
	f.Found = bytes.Clone(f.Found)
	for i := range f.Found.Len() {
		if drop(f.First+uint64(i)*checksum.Sector, f.Found.At(i)) {
			f.Found.Set(i, checksum.Unknown)
		}
	}
	return f
}

// remaining yields the number and the expected checksum of each sector of some data, from byte off on, that still has its bad content.
func (f Finding) remaining(data []byte, off uint64) iter.Seq2[int, checksum.Sum] {
	return func(yield func(int, checksum.Sum) bool) {
		for i := range min(f.Found.Len(), f.Expected.Len()) {
			at := f.First + uint64(i)*checksum.Sector
			if at < off || at-off+checksum.Sector > uint64(len(data)) || f.Found.At(i) == checksum.Unknown {
				continue
			}
			if checksum.Of(data[at-off:][:checksum.Sector]) == f.Found.At(i) && !yield(int((at-off)/checksum.Sector), f.Expected.At(i)) {
				return
			}
		}
	}
}

// add notes a damaged sector behind all others.
func (f *Finding) add(at uint64, expected, found checksum.Sum) {
	f.Add(Damage{1, at})
	more := make(checksum.Sums, int((at-f.First)/checksum.Sector+1)*checksum.Size-len(f.Found))
	f.Expected, f.Found = append(f.Expected, more...), append(f.Found, more...)
	f.Expected.Set(f.Expected.Len()-1, expected)
	f.Found.Set(f.Found.Len()-1, found)
}

// damagedPieces are findings by the offsets of their pieces.
type damagedPieces map[uint64]Finding

// piecesOf indexes those findings that lie within a disk of some bytes.
func piecesOf(list []Finding, size uint64) damagedPieces {
	pieces := damagedPieces{}
	for _, f := range list {
		if f.First < size {
			pieces[f.First-f.First%PieceSize] = f
		}
	}
	return pieces
}

// next returns the piece that follows a scan. A damaged one is not skipped, even if it has become a hole.
func (p damagedPieces) next(s Scanned) uint64 {
	if s.Next > s.Offset+PieceSize {
		for at := range p {
			if at > s.Offset {
				s.Next = min(s.Next, at)
			}
		}
	}
	return s.Next
}
