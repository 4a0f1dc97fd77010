// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	"tandem/internal/core/world/changes"
)

// # How does the first base after a start know what has changed?
//
// The archive's log can't say: it may lack the last seconds before a crash, and a restored snapshot or a stale copy
// changes the disk behind its back. The write-intent bitmap can't either, because it forgets a write after seconds, and
// is not kept at all without a pairing. So each copy of a replicated disk has a second bitmap in the same file, of the
// regions that were written since a base whose name it stores. One rule covers a clean stop, a crash, a rewind and a
// resynchronization. Whatever makes the first bitmap invalid does so for the second, and a name that is not that of the
// newest base means that all data is read.
//
// The price is one sync for the first write to each region after a base. It is shared with the first bitmap's where
// that needs one too.
//
// A shared disk is still read in full. Other hosts and programs can write to it, and nothing records that.

// The file of a write-intent bitmap holds a second bitmap: the regions that were written since the newest base of the
// VM's archive. It follows the same rule, and shares the first one's syncs, so it is true after a crash too.
//
// The base is named in the header's sector. Releases that don't keep this bitmap write zeros there when they open the disk.
const (
	sinceNameOffset = 256
	sinceOffset     = intentsOffset + changes.MaxDisk/changes.RegionSize/8
)

// sinceName is stored in little-endian order, and is followed by its CRC-32.
type sinceName struct {
	Base  uint64 // 0: there is none
	Bytes uint64 // of the bitmap
}

func (n sinceName) encode() []byte {
	b := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, n.Base), n.Bytes)
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// regions has one bit for each region of a disk, up to the last one that is set at least.
type regions []byte

func (r *regions) add(offset, length uint64) {
	end := min(offset+length, changes.MaxDisk)
	for i := offset / changes.RegionSize; i*changes.RegionSize < end; i++ {
		if lacks := int(i/8) + 1 - len(*r); lacks > 0 {
			*r = append(*r, make([]byte, lacks)...)
		}
		(*r)[i/8] |= 1 << (i % 8)
	}
}

func (r regions) covers(offset, length uint64) bool {
	for i := offset / changes.RegionSize; i*changes.RegionSize < offset+length; i++ {
		if i/8 >= uint64(len(r)) || r[i/8]>>(i%8)&1 == 0 {
			return false
		}
	}
	return true
}

func (r regions) hasAny(offset, length uint64) bool {
	for i := offset / changes.RegionSize; i*changes.RegionSize < offset+length && i/8 < uint64(len(r)); i++ {
		if r[i/8]>>(i%8)&1 != 0 {
			return true
		}
	}
	return false
}

// sized returns a copy of a length.
func (r regions) sized(n int) regions {
	b := make(regions, n)
	copy(b, r)
	return b
}

// or returns the regions of both, with the length of r.
func (r regions) or(other regions) regions {
	both := slices.Clone(r)
	for i := range min(len(both), len(other)) {
		both[i] |= other[i]
	}
	return both
}

// keep clears the bits that other lacks.
func (r regions) keep(other regions) {
	for i := range min(len(r), len(other)) {
		r[i] &= other[i]
	}
}

// since is that bitmap in memory. intents.mu guards it.
type since struct {
	base    uint64
	written regions
	durable regions // as intents.durable
	needed  bool    // the file names or named a base

	mark uint64  // of the base that is being taken, or 0
	next regions // written since then
}

func (s *since) add(offset, length uint64) {
	if s.needed {
		s.written.add(offset, length)
	}
	if s.mark != 0 {
		s.next.add(offset, length)
	}
}

// loadSince reads the second bitmap, if the file names a base.
func (t *intents) loadSince() error {
	b := make([]byte, len(sinceName{}.encode()))
	if _, err := t.file.ReadAt(b, sinceNameOffset); err != nil {
		return ignoreEOF(err)
	}
	n := sinceName{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}
	if !bytes.Equal(b, n.encode()) || n.Base == 0 || n.Bytes > uint64(changes.RegionBytes(t.disk.Size())) {
		return nil
	}
	bits := make(regions, n.Bytes)
	if _, err := io.ReadFull(io.NewSectionReader(t.file, sinceOffset, int64(n.Bytes)), bits); err != nil {
		return nil // without the bitmap, the next base reads everything
	}
	t.sinceStored, t.since = bits, since{base: n.Base, written: slices.Clone(bits), needed: true}
	return nil
}

// MarkBase implements world.TrackedDisk.
func (t Tracked) MarkBase(mark uint64) {
	t.intents.mu.Lock()
	defer t.intents.mu.Unlock()
	t.intents.since.mark, t.intents.since.next = mark, nil
}

// NameBase implements world.TrackedDisk. The base has the earlier writes, so they must be durable before they are forgotten.
func (t Tracked) NameBase(mark, base uint64) {
	t.running.Go(func() {
		if t.file.Sync() != nil {
			return
		}
		t.intents.mu.Lock()
		if s := &t.intents.since; s.mark == mark && mark != 0 {
			*s = since{base: base, written: s.next, durable: s.durable, needed: true}
		}
		t.intents.mu.Unlock()
		_ = t.intents.save(openWithSums) // after a failure the file still tells the truth about the base before
	})
}

// SinceBase implements world.TrackedDisk.
func (t Tracked) SinceBase(base uint64) (written []byte, known bool) {
	t.intents.mu.Lock()
	defer t.intents.mu.Unlock()
	if s := &t.intents.since; s.base == base && base != 0 {
		return slices.Clone(s.written), true
	}
	return nil, false
}
