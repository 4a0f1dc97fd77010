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

	// What an inode's item has beside the core. The flags of the attribute fork are those of the data fork, shifted.
	loggedFork   = 0x2 | 0x4 | loggedRoot
	loggedRoot   = 0x8
	loggedDevice = 0x10
	attrShift    = 5

	// maxLogged bounds the memory of an overlay, which is enough for three million inodes. Each sector takes sectorCost beside its bytes.
	maxLogged  = 1 << 30
	sectorCost = 64
)

// overlay is a device with the changes of its log in their places.
type overlay struct {
	*Reader
	sectors map[int64]packedSector
	bytes   int
}

// loggedSector is the bytes of a sector that the log has.
type loggedSector struct {
	data [sectorSize]byte
	has  [sectorSize]bool
}

// packedSector is a loggedSector as runs of bytes, each after its offset and its length. Most have only the core of one inode.
type packedSector string

func (p packedSector) each(do func(offset int, run string)) {
	for len(p) > 0 {
		offset, length := int(le.Uint16([]byte(p[:2]))), int(le.Uint16([]byte(p[2:4])))
		do(offset, string(p[4:4+length]))
		p = p[4+length:]
	}
}

func (p packedSector) cost() int {
	if p == "" {
		return 0
	}
	return sectorCost + len(p)
}

func (s *loggedSector) set(offset int, run string) {
	for i := range copy(s.data[offset:], run) {
		s.has[offset+i] = true
	}
}

func (s *loggedSector) pack() packedSector {
	b := make([]byte, 0, sectorSize+4)
	for start, end := 0, 0; start < sectorSize; start = end + 1 {
		for end = start; end < sectorSize && s.has[end]; {
			end++
		}
		if end > start {
			b = append(le.AppendUint16(le.AppendUint16(b, uint16(start)), uint16(end-start)), s.data[start:end]...)
		}
	}
	return packedSector(b)
}

func (o *overlay) put(b []byte, at int64) error {
	switch {
	case at < 0 || at > o.size-int64(len(b)):
		return errLog
	case o.bytes > maxLogged:
		return errLargeLog
	}
	for len(b) > 0 {
		var s loggedSector
		number, first := at/sectorSize, int(at%sectorSize)
		n, old := min(len(b), sectorSize-first), o.sectors[number]
		old.each(s.set)
		s.set(first, string(b[:n]))
		packed := s.pack()
		o.sectors[number], o.bytes = packed, o.bytes+packed.cost()-old.cost()
		b, at = b[n:], at+int64(n)
	}
	return nil
}

// ReadAt implements io.ReaderAt.
func (o *overlay) ReadAt(b []byte, at int64) (int, error) {
	n, err := o.dev.ReadAt(b, at)
	for start := at / sectorSize * sectorSize; start < at+int64(n); start += sectorSize {
		o.sectors[start/sectorSize].each(func(offset int, run string) {
			if to := start + int64(offset) - at; to < int64(n) && to+int64(len(run)) > 0 {
				copy(b[max(to, 0):n], run[max(-to, 0):])
			}
		})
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
				o.bytes -= o.sectors[first+i].cost()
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

// putInode takes a format, the inode's core, and perhaps its data fork and its attribute fork.
func (o *overlay) putInode(item [][]byte, freed map[int64]bool) error {
	if len(item) < 2 || len(item[0]) < 52 {
		return errLog
	}
	fields, place := le.Uint32(item[0][4:]), item[0][len(item[0])-16:] // a machine with 32 bits has no padding before that
	if freed[int64(le.Uint64(place))] {
		return nil
	}
	n, at := make(inode, o.inodeSize), int64(le.Uint64(place))*sectorSize+int64(le.Uint32(place[12:]))
	length, forks := copy(n, item[1]), item[2:]
	n.swapCore()
	attrStart := len(n) - len(n.attrFork())
	if fields&loggedDevice != 0 {
		be.PutUint32(n.fork(), le.Uint32(item[0][len(item[0])-32:]))
		length = attrStart
	}
	if fields&loggedFork != 0 && len(forks) > 0 {
		if err := o.fillFork(n.fork(), forks[0], fields); err != nil {
			return err
		}
		length, forks = attrStart, forks[1:]
	}
	if err := o.put(n[:length], at); err != nil || fields>>attrShift&loggedFork == 0 || len(forks) == 0 {
		return err
	}
	if err := o.fillFork(n.attrFork(), forks[0], fields>>attrShift); err != nil {
		return err
	}
	return o.put(n.attrFork(), at+int64(attrStart))
}

func (o *overlay) fillFork(fork, logged []byte, fields uint32) error {
	if fields&loggedRoot != 0 {
		return o.shrinkRoot(fork, logged)
	}
	copy(fork, logged)
	return nil
}

// swapCore gives the fields that a Reader uses the byte order of the disk.
func (n inode) swapCore() {
	for _, field := range [][]byte{n[0:2], n[2:4], n[8:12], n[12:16], n[16:20], n[24:32], n[56:64], n[76:80], n[80:82], n[90:92], n[92:96], n[120:128]} {
		slices.Reverse(field)
	}
	timeField := 4
	if n.has(bigTimes) {
		timeField = 8
	}
	for field := range slices.Chunk(n[32:56], timeField) {
		slices.Reverse(field)
	}
}

// shrinkRoot converts the root of an extent tree, which the log has in the form of any other node.
func (o *overlay) shrinkRoot(fork, node []byte) error {
	header := 24
	if o.v5 {
		header = 72
	}
	if len(node) < header || len(fork) < 4 {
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
