// SPDX-License-Identifier: Apache-2.0

// Package checksum finds damage in the copies of a replicated disk, and decides which copy is right.
//
// Each copy keeps a checksum for each sector. It is computed from the data that is written, never from
// data that one copy has read back, so a sector that matches a checksum on any host is what the guest
// wrote. A sector has no checksum if it came from an image or an older release, was discarded, or was
// being written during a crash. It gets one when a verification finds all copies equal.
package checksum

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

const (
	// Sector is the number of bytes that one checksum covers. No request is smaller.
	Sector = 512
	// Size is the number of bytes of a checksum.
	Size = 4
)

// Sum is the checksum of a sector.
type Sum uint32

// These values are not the checksum of any sector.
const (
	Unknown    Sum = 0
	Unreadable Sum = 1 // the host's disk returned an error for a sector without a checksum
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	ofZeros    = Of(make([]byte, Sector))
)

// Of returns the checksum of a sector: its CRC-32C, unless that is a reserved value.
func Of(sector []byte) Sum { return max(Sum(crc32.Checksum(sector, castagnoli)), Unreadable+1) }

// Sums are the checksums of consecutive sectors, in little-endian order as they are stored and sent.
type Sums []byte

// Blank returns unknown checksums for some bytes of a disk.
func Blank(bytes uint64) Sums { return make(Sums, bytes/Sector*Size) }

// Compute returns the checksums of whole sectors.
func Compute(data []byte) Sums {
	s := Blank(uint64(len(data)))
	for i := range s.Len() {
		s.Set(i, Of(data[i*Sector:][:Sector]))
	}
	return s
}

// Len returns the number of sectors.
func (s Sums) Len() int { return len(s) / Size }

// At returns the checksum of a sector.
func (s Sums) At(i int) Sum { return Sum(binary.LittleEndian.Uint32(s[i*Size:])) }

// Set changes the checksum of a sector.
func (s Sums) Set(i int, sum Sum) { binary.LittleEndian.PutUint32(s[i*Size:], uint32(sum)) }

// Merge takes over the checksums that another list of the same length knows.
func (s Sums) Merge(from Sums) {
	for i := range s.Len() {
		if sum := from.At(i); sum != Unknown {
			s.Set(i, sum)
		}
	}
}

// Piece is a range of one copy: its data, and the checksums that the copy has stored for it.
type Piece struct {
	Sums Sums
	Data []byte
}

// NewPiece returns a piece of zeros without checksums, and the bytes in which it is encoded.
func NewPiece(length uint64) (Piece, []byte) {
	b := make([]byte, length+length/Sector*Size)
	p, _ := Decode(b, length) // it has the right length
	return p, b
}

// Decode returns the piece of some bytes of a disk that b encodes: the checksums, and then the data.
// No bytes at all encode zeros without checksums.
func Decode(b []byte, length uint64) (Piece, error) {
	sums := length / Sector * Size
	switch uint64(len(b)) {
	case sums + length:
		return Piece{Sums(b[:sums]), b[sums:]}, nil
	case 0:
		return Piece{Blank(length), make([]byte, length)}, nil
	}
	return Piece{}, errors.New("a piece of a disk has the wrong length")
}

func (p Piece) sector(i int) []byte { return p.Data[i*Sector:][:Sector] }

// Damaged reports whether a sector does not match its checksum.
func (p Piece) Damaged(i int) bool {
	stored := p.Sums.At(i)
	return stored != Unknown && stored != Of(p.sector(i))
}

// FirstDamaged returns the first sector that does not match its checksum, or -1.
func (p Piece) FirstDamaged() int {
	if p.matchesAsWhole() {
		return -1
	}
	for i := range p.Sums.Len() {
		if p.Damaged(i) {
			return i
		}
	}
	return -1
}

// SetUnreadable notes that the host's disk has returned an error for a sector.
func (p Piece) SetUnreadable(i int) {
	if clear(p.sector(i)); !p.Damaged(i) {
		p.Sums.Set(i, Unreadable)
	}
}

// Summary says enough about a piece to tell whether it must be compared sector by sector.
type Summary struct {
	Fingerprint uint32 // of the data
	Damaged     bool   // a sector does not match its checksum
	Unsealed    bool   // a sector holds data and has no checksum
}

// Summarize reads a piece once.
func (p Piece) Summarize() Summary {
	actual := Compute(p.Data)
	s := Summary{Fingerprint: crc32.ChecksumIEEE(actual)}
	for i := range actual.Len() {
		switch stored := p.Sums.At(i); {
		case stored == Unknown:
			s.Unsealed = s.Unsealed || actual.At(i) != ofZeros
		case stored != actual.At(i):
			s.Damaged = true
		}
	}
	return s
}

// Seal returns the checksums to store in copies that were found equal. Sectors to skip get none, and
// neither do sectors of zeros, so that holes take no space.
func (p Piece) Seal(skip func(sector int) bool) Sums {
	s := Compute(p.Data)
	for i := range s.Len() {
		if skip(i) || s.At(i) == ofZeros {
			s.Set(i, Unknown)
		}
	}
	return s
}

// Salvage splits a damaged piece for a copy that is being resynchronized: the sound sectors are
// written, and of the others only the checksum is stored. If that copy has the right data there it
// keeps it, and otherwise it knows that it does not.
func (p Piece) Salvage() (sound Patch, damaged Sums) {
	damaged = make(Sums, len(p.Sums))
	for i := range p.Sums.Len() {
		if p.Damaged(i) {
			damaged.Set(i, p.Sums.At(i))
		} else {
			sound.add(i, p.sector(i))
		}
	}
	return sound, damaged
}

// Patch is a list of writes to a piece, in ascending order.
type Patch []Write

// Write is data for consecutive sectors.
type Write struct {
	Offset uint64 // in bytes, from the start of the piece
	Data   []byte
}

func (p *Patch) add(sector int, data []byte) {
	offset := uint64(sector) * Sector
	if n := len(*p); n == 0 || (*p)[n-1].Offset+uint64(len((*p)[n-1].Data)) != offset {
		*p = append(*p, Write{Offset: offset})
	}
	last := &(*p)[len(*p)-1]
	last.Data = append(last.Data, data...)
}

// Sectors returns the number of sectors that are written.
func (p Patch) Sectors() (n int) {
	for _, w := range p {
		n += len(w.Data) / Sector
	}
	return n
}
