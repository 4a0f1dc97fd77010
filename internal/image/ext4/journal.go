// SPDX-License-Identifier: Apache-2.0

package ext4

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"

	"tandem/internal/image/tree"
)

// The journal (JBD2) is a ring of transactions, each of which has newer content for some blocks. Its numbers are big-endian.
// Source: Linux, Documentation/filesystems/ext4/journal.rst.
const (
	descriptorBlock = 1
	commitBlock     = 2
	revokeBlock     = 5

	journalWide       = 0x2
	journalSumsV2     = 0x8
	journalSumsV3     = 0x10
	journalFastCommit = 0x20

	tagEscaped  = 0x1 // the block began with the journal's magic number, which was cleared
	tagSameUUID = 0x2
	tagLast     = 0x8

	maxJournalBlocks = 10 << 20
)

// Replayed returns a Reader of the file system as Linux would find it after a power cut: with the complete transactions
// of the journal. Fast commits are left out.
func (r *Reader) Replayed() (*Reader, error) {
	if !r.unreplayed {
		return r, nil
	}
	n, err := r.open(journalInode)
	if err != nil {
		return nil, err
	}
	j := &journal{Reader: r, newer: map[uint64]journaled{}}
	if j.file, err = tree.ContentOf(n); err == nil {
		err = j.scan()
	}
	if err != nil {
		return nil, fmt.Errorf("ext4: read the journal: %w", err)
	}
	return OpenReader(j, r.size)
}

// journal is a device with the blocks of its journal in their places.
type journal struct {
	*Reader
	file  *tree.Content
	newer map[uint64]journaled

	features         uint32
	first, end, next uint64 // blocks of the ring
}

// journaled is where the journal has a block.
type journaled struct {
	at      int64
	escaped bool
}

// advance returns the offset in the journal of the ring's next block.
func (j *journal) advance() (int64, error) {
	at := int64(j.next) * j.block
	if j.next++; j.next == j.end {
		j.next = j.first
	}
	if at+j.block > j.file.Size {
		return 0, fmt.Errorf("%w: the journal is truncated", ErrFormat)
	}
	return at, nil
}

func (j *journal) readNext(b []byte) error {
	at, err := j.advance()
	if err == nil {
		_, err = j.file.ReadAt(b, at)
	}
	return err
}

func (j *journal) scan() error {
	be, b := binary.BigEndian, make([]byte, j.block)
	if err := j.readNext(b); err != nil || be.Uint32(b) != journalMagic {
		return errors.Join(err, ErrFormat)
	}
	j.end, j.first, j.next, j.features = uint64(be.Uint32(b[16:])), uint64(be.Uint32(b[20:])), uint64(be.Uint32(b[28:])), be.Uint32(b[40:])
	if fast := uint64(be.Uint32(b[0x54:])); j.features&journalFastCommit != 0 && fast < j.end {
		j.end -= fast
	}
	sequence, written, revoked := be.Uint32(b[24:]), map[uint64]journaled{}, []uint64(nil)
	for left := int(min(j.end, maxJournalBlocks)); left > 0 && j.next != 0; left-- {
		if err := j.readNext(b); err != nil || be.Uint32(b) != journalMagic || be.Uint32(b[8:]) != sequence {
			return err
		}
		switch be.Uint32(b[4:]) {
		case descriptorBlock:
			count, err := j.readTags(b[12:], written)
			if left -= count; err != nil {
				return err
			}
		case revokeBlock:
			revoked = j.appendRevoked(revoked, b[16:max(16, min(be.Uint32(b[12:]), uint32(len(b))))])
		case commitBlock:
			maps.Copy(j.newer, written)
			for _, block := range revoked {
				delete(j.newer, block)
			}
			sequence, written, revoked = sequence+1, map[uint64]journaled{}, nil
		}
	}
	return nil
}

// readTags notes the blocks that follow a descriptor, and returns their number.
func (j *journal) readTags(tags []byte, written map[uint64]journaled) (count int, err error) {
	be, size, wide := binary.BigEndian, 8, j.features&journalWide != 0
	if wide {
		size += 4
	}
	if j.features&journalSumsV3 != 0 {
		size = 16
	} else if j.features&journalSumsV2 != 0 {
		size += 2
	}
	if j.features&(journalSumsV2|journalSumsV3) != 0 {
		tags = tags[:len(tags)-4]
	}
	for flags := uint16(0); flags&tagLast == 0 && len(tags) >= size; count++ {
		block := uint64(be.Uint32(tags))
		if flags = be.Uint16(tags[6:]); wide {
			block |= uint64(be.Uint32(tags[8:])) << 32
		}
		at, err := j.advance()
		if err != nil {
			return count, err
		}
		written[block] = journaled{at, flags&tagEscaped != 0}
		if tags = tags[size:]; flags&tagSameUUID == 0 {
			tags = tags[min(16, len(tags)):]
		}
	}
	return count, nil
}

func (j *journal) appendRevoked(list []uint64, records []byte) []uint64 {
	for ; j.features&journalWide != 0 && len(records) >= 8; records = records[8:] {
		list = append(list, binary.BigEndian.Uint64(records))
	}
	for ; j.features&journalWide == 0 && len(records) >= 4; records = records[4:] {
		list = append(list, uint64(binary.BigEndian.Uint32(records)))
	}
	return list
}

// ReadAt implements io.ReaderAt.
func (j *journal) ReadAt(b []byte, at int64) (int, error) {
	n, err := j.dev.ReadAt(b, at)
	if err != nil && !errors.Is(err, io.EOF) {
		return n, err
	}
	for start := at / j.block * j.block; start < at+int64(n); start += j.block {
		newer, has := j.newer[uint64(start/j.block)]
		if !has {
			continue
		}
		block := make([]byte, j.block)
		if _, err := j.file.ReadAt(block, newer.at); err != nil {
			return 0, err
		}
		if newer.escaped {
			binary.BigEndian.PutUint32(block, journalMagic)
		}
		copy(b[max(start-at, 0):n], block[max(at-start, 0):])
	}
	return n, err
}
