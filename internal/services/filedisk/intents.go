// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world/changes"
	"tandem/internal/machine/event"
)

// # Why does a resynchronization use a write-intent bitmap, and not the checksums?
//
// The checksums that are written just before a crash can't be trusted, and comparing them all takes time in proportion
// to the disk. The bitmap costs one small synchronous write when a 1 MiB region is first written after a few idle
// seconds. Both copies clear it by the same rule, from the flushes that they see, so the log format is unchanged.

// IntentsSuffix ends the name of the file that holds a disk's write-intent bitmap. The file has an
// intentsHeader, and from intentsOffset on one bit for each region of the disk. A region's bit is
// on stable storage before the region is written. A file that is missing or damaged counts as one
// without pairings, so the only cost of losing it is one comparison of all data.
const IntentsSuffix = ".changes"

const (
	intentsMagic  = "tandem changes 1"
	intentsOffset = 4096
	intentsPage   = 4096 // the bitmap is written in pieces of this size

	// intentsAhead is how much is noted in advance of sequential writes, so that they seldom wait
	// for the bitmap.
	intentsAhead = 8 * changes.RegionSize

	// openWithSums is the Modified of a disk that is open. Releases without checksums write 0 instead.
	openWithSums = -1
)

// intentsHeader is stored in little-endian order and is followed by its CRC-32. It fits into one
// sector, so a power loss does not tear it.
type intentsHeader struct {
	Magic    [len(intentsMagic)]byte
	Inode    uint64 // of the disk's file: a copy of that file is another disk
	Modified int64  // of the disk's file when it was closed, in nanoseconds; not positive while it is open
	Bytes    uint64 // of the bitmap
	Count    uint64 // of Pairings
	Pairings [changes.MaxPairings]uint64
}

// intents is the changes.Set of a disk, and the file in which it is kept.
type intents struct {
	disk *File
	file *os.File
	sums *sums

	unsynced atomic.Int32 // calls of Settle whose checksums are not durable yet; no bit is cleared meanwhile

	saving      sync.Mutex // held while the file is written
	header      intentsHeader
	generation  Generation
	stored      regions   // the bitmap as it was last written
	sinceName   sinceName // likewise: see since.go
	sinceStored regions
	unsure      bool // a write may have failed, so the next one writes everything

	mu      sync.Mutex
	set     *changes.Set
	since   since
	ahead   regions // further bits, which Checks sets and clears
	durable regions // bits that are on stable storage and will stay there
	needed  bool    // the file has or had a pairing; before that nobody relies on its bitmap
	end     uint64  // of the last write
	run     uint64  // bytes that were written sequentially up to there
}

// loadIntents opens the bitmap of a disk, whose files have names that begin with base.
func loadIntents(base string, disk *File) (*intents, error) {
	f, err := os.OpenFile(base+IntentsSuffix, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	t := &intents{disk: disk, file: f, set: &changes.Set{}, generation: ReadGeneration(f), unsure: true}
	if err := t.load(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return t, nil
}

// openSums opens the disk's checksums, and notes that the disk is open. If it fails, it closes the bitmap.
func (t *intents) openSums(base string) (err error) {
	if t.stored == nil {
		err = t.file.Truncate(0)
	}
	if err == nil {
		t.sums, err = openSums(base+SumsSuffix, t)
	}
	if err == nil {
		t.needed = t.set.Paired()
		err = t.save(openWithSums)
	}
	if err != nil {
		t.file.Close()
		Checker{t.sums}.Close()
	}
	return err
}

// load takes over what the file says, if the file is whole and nobody else has touched the disk.
func (t *intents) load() error {
	inode, modified, err := t.disk.stamp()
	if err != nil {
		return err
	}
	var h intentsHeader
	b := make([]byte, binary.Size(h)+crc32.Size)
	if _, err := t.file.ReadAt(b, 0); err != nil {
		return ignoreEOF(err)
	}
	if _, err := binary.Decode(b, binary.LittleEndian, &h); err != nil {
		return err
	}
	whole := bytes.Equal(b, h.encode()) && string(h.Magic[:]) == intentsMagic &&
		h.Count <= changes.MaxPairings && h.Bytes <= uint64(changes.RegionBytes(t.disk.Size()))
	if !whole || h.Inode != inode || h.Modified > 0 && !t.disk.isUnchanged(h.Modified, modified) {
		return nil
	}
	bits := make([]byte, h.Bytes)
	if _, err := t.file.ReadAt(bits, intentsOffset); err != nil {
		return ignoreEOF(err)
	}
	t.header, t.stored, t.set = h, bits, changes.Load(h.Pairings[:h.Count], bits)
	return t.loadSince()
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (h intentsHeader) encode() []byte {
	b, _ := binary.Append(nil, binary.LittleEndian, h) // it has a fixed size
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

func (t *intents) with(do func(*changes.Set)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	do(t.set)
	t.needed = t.needed || t.set.Paired()
}

// add notes a request as it is submitted. It does not wait.
func (t *intents) add(r event.DiskRequest) {
	size := t.disk.Size()
	t.mu.Lock()
	defer t.mu.Unlock()
	length := min(r.Length, changes.MaxDisk) // the disk may be about to grow
	if r.Offset != t.end {
		t.run = 0
	}
	t.end, t.run = r.Offset+length, t.run+length
	if t.run > changes.RegionSize && t.end < size && !t.isNoted(r) {
		length += min(intentsAhead, size-t.end)
	}
	t.set.Add(r.ID, r.Offset, length)
	t.since.add(r.Offset, length)
}

// await returns when a request that was added may be carried out.
func (t *intents) await(r event.DiskRequest) error {
	t.mu.Lock()
	ready := t.isNoted(r)
	t.mu.Unlock()
	if ready {
		return nil
	}
	return t.save(openWithSums)
}

// isNoted reports whether each bitmap that somebody relies on has a request on stable storage. It is called with t.mu held.
func (t *intents) isNoted(r event.DiskRequest) bool {
	return (!t.needed || t.durable.covers(r.Offset, r.Length)) && (!t.since.needed || t.since.durable.covers(r.Offset, r.Length))
}

// save brings the file up to date, in an order that keeps it true at every moment: new bits are
// durable before a new pairing, and old pairings are gone before a bit is cleared.
func (t *intents) save(modified int64) error {
	t.saving.Lock()
	defer t.saving.Unlock()
	t.mu.Lock()
	bits, pairings := regions(t.set.Regions(t.disk.Size())).or(t.ahead), t.set.Pairings()
	if t.unsynced.Load() > 0 {
		bits = bits.or(t.stored)
	}
	var since regions
	if t.since.needed {
		since = t.since.written.sized(len(bits))
	}
	name := sinceName{t.since.base, uint64(len(since))}
	t.durable.keep(bits)
	t.since.durable.keep(since)
	t.mu.Unlock()

	inode, _, err := t.disk.stamp()
	h := intentsHeader{Magic: [len(intentsMagic)]byte([]byte(intentsMagic)), Inode: inode, Modified: modified, Bytes: uint64(len(bits))}
	h.Count = uint64(copy(h.Pairings[:], pairings))
	both, sinceBoth := bits.or(t.stored), since.or(t.sinceStored)
	if err == nil {
		err = t.writeBits(both, sinceBoth)
	}
	if err == nil && (h != t.header || name != t.sinceName || t.unsure) {
		err = t.writeHeader(h, name)
	}
	if err == nil {
		err = t.writeBits(bits, since)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.unsure = err != nil; t.unsure {
		t.stored, t.sinceStored = both, sinceBoth
		return fmt.Errorf("record a write in the write-intent bitmap %s: %w", t.file.Name(), err)
	}
	t.durable, t.since.durable = slices.Clone(bits), slices.Clone(since)
	return nil
}

// writeBits makes the pages of both bitmaps that have changed durable. Cleared bits need that too:
// a power loss would bring them back, and with them a long resynchronization.
func (t *intents) writeBits(bits, since regions) error {
	first, err := t.writePages(intentsOffset, t.stored, bits)
	if err != nil {
		return err
	}
	second, err := t.writePages(sinceOffset, t.sinceStored, since)
	if err != nil {
		return err
	}
	if t.stored, t.sinceStored = bits, since; first || second {
		return t.sync()
	}
	return nil
}

func (t *intents) writePages(offset int, stored, bits regions) (written bool, err error) {
	for at := 0; at < len(bits); at += intentsPage {
		end := min(at+intentsPage, len(bits))
		if !t.unsure && end <= len(stored) && bytes.Equal(bits[at:end], stored[at:end]) {
			continue
		}
		if _, err := t.file.WriteAt(bits[at:end], int64(offset+at)); err != nil {
			return written, err
		}
		written = true
	}
	return written, nil
}

func (t *intents) writeHeader(h intentsHeader, name sinceName) error {
	b, next := make([]byte, generationOffset), t.generation.next()
	copy(b, h.encode())
	copy(b[sinceNameOffset:], name.encode())
	if _, err := t.file.WriteAt(append(b, next.encode()...), 0); err != nil {
		return err
	}
	t.header, t.sinceName, t.generation = h, name, next
	return t.sync()
}

func (t *intents) sync() error {
	return retry(func() error { return unix.Fdatasync(int(t.file.Fd())) })
}

// close notes when the disk's file was last modified, so that a later change by another program
// is noticed. A disk that could not be synced is left as after a crash.
func (t *intents) close(synced bool) error {
	_, modified, err := t.disk.stamp()
	if !synced {
		modified = openWithSums
	} else if err == nil {
		err = t.disk.sums.finish(modified)
	}
	if err == nil {
		err = t.save(modified)
	}
	return errors.Join(err, t.file.Close())
}
