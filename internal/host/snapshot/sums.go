// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"

	"tandem/internal/services/filedisk"
)

// One file has the checksums of all other files of a snapshot, so it also shows that one is missing. Numbers are big-endian.
//
//	"tandem snapshot checksums 1\n"
//	for each file:
//	    slot32, size64, count64      the machine has machineSlot
//	    count times offset64, crc32  for each block of copyBlock bytes that is not all zeros, in ascending order
//	crc32 of all earlier bytes
//
// Its name begins like that of a disk, so that releases without checksums delete it with the snapshot.
const (
	sumsSuffix  = diskSuffix + "s.sums"
	sumsFile    = "sums" // its name among the files of Import.Unpack
	sumsMagic   = "tandem snapshot checksums 1\n"
	maxSumsSize = 1 << 30

	machineSlot = maxDisks
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sums are the checksums of a snapshot's files, by slot.
type sums map[int]fileSums

type fileSums struct {
	size   uint64
	blocks []blockSum
}

type blockSum struct {
	off uint64
	crc uint32
}

func (s sums) encode() []byte {
	be, b := binary.BigEndian, []byte(sumsMagic)
	for _, slot := range slices.Sorted(maps.Keys(s)) {
		f := s[slot]
		b = be.AppendUint64(be.AppendUint64(be.AppendUint32(b, uint32(slot)), f.size), uint64(len(f.blocks)))
		for _, block := range f.blocks {
			b = be.AppendUint32(be.AppendUint64(b, block.off), block.crc)
		}
	}
	return be.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeSums reads a file that may be hostile.
func decodeSums(b []byte) (s sums, ok bool) {
	const fileHead, blockSize = 20, 12
	be, end := binary.BigEndian, len(b)-crc32.Size
	if end < len(sumsMagic) || string(b[:len(sumsMagic)]) != sumsMagic || be.Uint32(b[end:]) != crc32.Checksum(b[:end], castagnoli) {
		return nil, false
	}
	s = sums{}
	for b = b[len(sumsMagic):end]; len(b) >= fileHead; {
		slot, f, count := be.Uint32(b), fileSums{size: be.Uint64(b[4:])}, be.Uint64(b[12:])
		if b = b[fileHead:]; slot > machineSlot || f.size > maxDiskSize || count > uint64(len(b)/blockSize) {
			return nil, false
		}
		for next := uint64(0); count > 0; count, b = count-1, b[blockSize:] {
			off := be.Uint64(b)
			if off < next || off >= f.size || off%copyBlock != 0 {
				return nil, false
			}
			f.blocks, next = append(f.blocks, blockSum{off, be.Uint32(b[8:])}), off+copyBlock
		}
		s[int(slot)] = f
	}
	_, hasMachine := s[machineSlot]
	return s, hasMachine && len(b) == 0
}

// summer computes the checksums of a file from the data that is written to it, in ascending order.
type summer struct {
	blocks  []blockSum
	at      uint64 // all bytes before it are counted
	crc     uint32 // of those in the present block
	hasData bool   // one of those is not zero
}

var zeroBlock [copyBlock]byte

// Write implements io.Writer.
func (s *summer) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		part := rest[:min(uint64(len(rest)), copyBlock-s.at%copyBlock)]
		s.crc, s.hasData = crc32.Update(s.crc, castagnoli, part), s.hasData || !filedisk.IsZero(part)
		if s.at, rest = s.at+uint64(len(part)), rest[len(part):]; s.at%copyBlock == 0 {
			s.endBlock()
		}
	}
	return len(b), nil
}

// add counts data at an offset, and zeros before it.
func (s *summer) add(b []byte, off uint64) {
	if s.at%copyBlock != 0 {
		_, _ = s.Write(zeroBlock[:min(off-s.at, copyBlock-s.at%copyBlock)])
	}
	s.at = max(s.at, off-off%copyBlock)
	_, _ = s.Write(zeroBlock[:off-s.at])
	_, _ = s.Write(b)
}

func (s *summer) endBlock() {
	if s.hasData {
		s.blocks = append(s.blocks, blockSum{(s.at - 1) / copyBlock * copyBlock, s.crc})
	}
	s.crc, s.hasData = 0, false
}

// result returns the checksums of the file, which ends with the last byte that was counted.
func (s *summer) result() fileSums {
	s.endBlock()
	return fileSums{s.at, s.blocks}
}
