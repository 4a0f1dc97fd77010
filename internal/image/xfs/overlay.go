// SPDX-License-Identifier: Apache-2.0

package xfs

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// A transaction has a header, and then items. The first region of an item gives its kind, the number of its regions, and where they belong.
// These numbers have the byte order of the machine that wrote them.

var le = binary.LittleEndian

const (
	inodeItem  = 0x123b
	bufferItem = 0x123c

	bufferOfInodes  = 0x1 // only the list of deleted files has changed
	bufferCancelled = 0x2 // its blocks were freed
	bufferChunk     = 128

	loggedFork = 0x2 | 0x4 | loggedRoot
	loggedRoot = 0x8

	maxLoggedSectors = 1 << 19
)

// overlay is a device with the changes of its log in their places.
type overlay struct {
	*Reader
	sectors map[int64]*loggedSector
}

type loggedSector struct {
	data [sectorSize]byte
	has  [sectorSize / 8]byte // a bit for each byte
}

func (o *overlay) put(b []byte, at int64) error {
	if at < 0 || at > o.size-int64(len(b)) || len(o.sectors) > maxLoggedSectors {
		return errLog
	}
	for len(b) > 0 {
		s, first := o.sectors[at/sectorSize], int(at%sectorSize)
		if s == nil {
			s = new(loggedSector)
			o.sectors[at/sectorSize] = s
		}
		n := copy(s.data[first:], b)
		for i := first; i < first+n; i++ {
			s.has[i/8] |= 1 << (i % 8)
		}
		b, at = b[n:], at+int64(n)
	}
	return nil
}

// ReadAt implements io.ReaderAt.
func (o *overlay) ReadAt(b []byte, at int64) (int, error) {
	n, err := o.dev.ReadAt(b, at)
	for start, end := at/sectorSize*sectorSize, at+int64(n); start < end; start += sectorSize {
		s := o.sectors[start/sectorSize]
		for i := max(at-start, 0); s != nil && i < min(end-start, sectorSize); i++ {
			if s.has[i/8]>>(i%8)&1 != 0 {
				b[start+i-at] = s.data[i]
			}
		}
	}
	return n, err
}

// commit applies a transaction. Blocks that it has freed may hold a file's data by now, so their earlier changes are dropped.
func (o *overlay) commit(regions [][]byte) (err error) {
	var buffers, inodes [][][]byte
	freed := map[int64]bool{}
	for regions = regions[min(1, len(regions)):]; len(regions) > 0; {
		format := regions[0]
		if len(format) < 4 || le.Uint16(format[2:]) == 0 || int(le.Uint16(format[2:])) > len(regions) {
			return errLog
		}
		item := regions[:le.Uint16(format[2:])]
		switch regions = regions[len(item):]; {
		case le.Uint16(format) == inodeItem:
			inodes = append(inodes, item)
		case le.Uint16(format) != bufferItem || len(format) < 20:
		case format[4]&bufferCancelled != 0:
			first := int64(le.Uint64(format[8:]))
			freed[first] = true
			for i := range int64(min(le.Uint16(format[6:]), maxRecord/sectorSize)) {
				delete(o.sectors, first+i)
			}
		case format[4]&bufferOfInodes == 0:
			buffers = append(buffers, item)
		}
	}
	for _, item := range buffers {
		err = cmp.Or(err, o.putBuffer(item[0], slices.Concat(item[1:]...)))
	}
	for _, item := range inodes {
		err = cmp.Or(err, o.putInode(item, freed))
	}
	return err
}

// putBuffer puts chunks where the bitmap of their format says.
func (o *overlay) putBuffer(format, chunks []byte) (err error) {
	at, bitmap := int64(le.Uint64(format[8:]))*sectorSize, format[20:]
	for i := 0; i < 8*len(bitmap) && len(chunks) >= bufferChunk && err == nil; i++ {
		if bitmap[i/8]>>(i%8)&1 != 0 {
			err, chunks = o.put(chunks[:bufferChunk], at+int64(i)*bufferChunk), chunks[bufferChunk:]
		}
	}
	return err
}

// putInode takes a format, the inode's core, and perhaps its data fork.
func (o *overlay) putInode(item [][]byte, freed map[int64]bool) error {
	if len(item) < 2 || len(item[0]) < 52 {
		return errLog
	}
	fields, place := le.Uint32(item[0][4:]), item[0][len(item[0])-16:] // a machine with 32 bits has no padding before that
	if freed[int64(le.Uint64(place))] {
		return nil
	}
	n := make(inode, o.inodeSize)
	length := copy(n, item[1])
	if n.swapCore(); fields&loggedFork != 0 && len(item) > 2 {
		fork := n.fork()
		if length = len(n) - cap(fork) + len(fork); fields&loggedRoot == 0 {
			copy(fork, item[2])
		} else if err := o.shrinkRoot(fork, item[2]); err != nil {
			return err
		}
	}
	return o.put(n[:length], int64(le.Uint64(place))*sectorSize+int64(le.Uint32(place[12:])))
}

// swapCore gives the fields that a Reader uses the byte order of the disk.
func (n inode) swapCore() {
	const bigTimes = 1 << 3 // of the second flags
	fields := [][]byte{n[0:2], n[2:4], n[24:32], n[56:64], n[76:80], n[92:96], n[120:128]}
	if n[4] == 3 && n[120]&bigTimes != 0 {
		fields = append(fields, n[48:56])
	} else {
		fields = append(fields, n[48:52], n[52:56])
	}
	for _, field := range fields {
		slices.Reverse(field)
	}
}

// shrinkRoot converts the root of an extent tree, which the log has in the form of any other node.
func (o *overlay) shrinkRoot(fork, node []byte) error {
	header := 24
	if o.v5 {
		header = 72
	}
	if len(node) < header {
		return errTree
	}
	count, had, room := int(be.Uint16(node[6:])), (len(node)-header)/16, (len(fork)-4)/16
	if count > min(had, room) {
		return errTree
	}
	copy(fork, node[4:8])
	copy(fork[4:], node[header:][:8*count])
	copy(fork[4+8*room:], node[header+8*had:][:8*count])
	return nil
}
