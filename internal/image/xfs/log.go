// SPDX-License-Identifier: Apache-2.0

package xfs

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sort"
)

// The log is a ring of records. A record has operations, which carry the regions of transactions. Each sector begins with the number of
// the ring's cycle, and the record's header keeps the four bytes that this has replaced.

const (
	sectorSize   = 512
	recordMagic  = 0xfeedbabe
	maxRecord    = 256 << 10
	headerCovers = 32 << 10 // bytes of a record for each sector of its header
	maxLog       = 2 << 30
	// maxUnfinished bounds the bytes of the transactions that have no commit yet.
	maxUnfinished = 512 << 20

	opHeader    = 12
	opStart     = 0x01
	opCommit    = 0x02
	opContinued = 0x08
	opUnmount   = 0x20
)

var (
	errLog      = fmt.Errorf("%w: a damaged log", ErrFormat)
	errLargeLog = fmt.Errorf("%w: its log has more than 1 GiB of changes; choose a moment a minute earlier or later", ErrFormat)
)

// Replayed returns a Reader of the file system as Linux would find it after a power cut: with the complete transactions of its log.
// A log on another device is left out, and so is one that a big-endian machine has written.
func (r *Reader) Replayed() (*Reader, error) {
	super := make([]byte, sectorSize)
	if err := r.readAt(super, 0); err != nil || be.Uint64(super[48:]) == 0 {
		return r, err
	}
	start, err := r.offset(be.Uint64(super[48:]))
	size := int64(be.Uint32(super[96:])) * r.block
	if err != nil || size < 2*maxRecord || size > maxLog {
		return nil, errLog
	}
	g := &ring{Reader: r, start: start, sectors: size / sectorSize}
	newer := &overlay{Reader: r, sectors: map[int64]packedSector{}}
	if err := g.replay(newer); err != nil || g.err != nil {
		return nil, fmt.Errorf("xfs: read the log: %w", cmp.Or(g.err, err))
	}
	return Open(newer, r.size)
}

// ring reads the log. A position counts the sectors of all cycles.
type ring struct {
	*Reader
	start, sectors int64
	err            error // of the first read that has failed, which gave zeros
}

func (g *ring) read(position, sectors int64) []byte {
	b, first := make([]byte, sectors*sectorSize), position%g.sectors
	wraps := min(sectors, g.sectors-first) * sectorSize
	if g.err = cmp.Or(g.err, g.readAt(b[:wraps], g.start+first*sectorSize)); wraps < int64(len(b)) {
		g.err = cmp.Or(g.err, g.readAt(b[wraps:], g.start))
	}
	return b
}

func (g *ring) cycle(position int64) int64 {
	b := g.read(position, 1)
	if be.Uint32(b) == recordMagic {
		b = b[4:]
	}
	return int64(be.Uint32(b))
}

func (g *ring) positionOf(lsn []byte) int64 {
	return int64(be.Uint32(lsn))*g.sectors + int64(be.Uint32(lsn[4:]))
}

// header returns the first sector of the record at a position, or nil if there is none.
func (g *ring) header(position int64) []byte {
	const littleEndian = 1
	h := g.read(position, 1)
	length := be.Uint32(h[12:])
	if be.Uint32(h) != recordMagic || g.positionOf(h[16:]) != position || length == 0 || length > maxRecord || be.Uint32(h[300:]) != littleEndian {
		return nil
	}
	return h
}

// tail returns the oldest record that is still needed, as the newest one names it.
func (g *ring) tail() (position int64, found bool) {
	cycle := g.cycle(0)
	head := cycle*g.sectors + int64(sort.Search(int(g.sectors), func(i int) bool { return g.cycle(int64(i)) != cycle }))
	for at := head - 1; at >= max(head-16*maxRecord/sectorSize, 0); at-- { // several records may have been on their way
		if h := g.header(at); h != nil {
			return g.positionOf(h[24:]), true
		}
	}
	return 0, false
}

// record returns the operations of a record, their number, and the position of the next. That is 0 unless the record is whole.
func (g *ring) record(position int64) (ops []byte, count uint32, next int64) {
	h := g.header(position)
	if h == nil {
		return nil, 0, 0
	}
	length, headers := int64(be.Uint32(h[12:])), max((int64(min(be.Uint32(h[320:]), maxRecord))+headerCovers-1)/headerCovers, 1)
	if length > headers*headerCovers {
		return nil, 0, 0
	}
	sectors := (length + sectorSize - 1) / sectorSize
	b := g.read(position, headers+sectors)
	for i := range sectors {
		const each = headerCovers / sectorSize
		sector, kept := b[(headers+i)*sectorSize:], b[i/each*sectorSize+4:]
		if int64(be.Uint32(sector)) != (position+headers+i)/g.sectors {
			return nil, 0, 0
		}
		if i < each {
			kept = b[44:]
		}
		copy(sector[:4], kept[i%each*4:])
	}
	return b[headers*sectorSize:][:length], be.Uint32(h[40:]), position + headers + sectors
}

func (g *ring) replay(to *overlay) error {
	open := transactions{regions: map[uint32][][]byte{}}
	for at, more := g.tail(); more; {
		ops, count, next := g.record(at)
		for range count {
			if len(ops) < opHeader || int64(be.Uint32(ops[4:])) > int64(len(ops)-opHeader) {
				return errLog
			}
			data := ops[opHeader:][:be.Uint32(ops[4:])]
			if err := open.take(to, be.Uint32(ops), ops[9], data); err != nil {
				return err
			}
			ops = ops[opHeader+len(data):]
		}
		at, more = next, next != 0
	}
	return nil
}

// transactions are those that have begun, by their IDs.
type transactions struct {
	regions map[uint32][][]byte
	bytes   int // since none was open
}

func (t *transactions) take(to *overlay, id uint32, flags byte, data []byte) error {
	if len(t.regions) == 0 {
		t.bytes = 0
	}
	if t.bytes += len(data) + 4*opHeader; t.bytes > maxUnfinished {
		return errLargeLog
	}
	switch list, begun := t.regions[id]; {
	case flags&opUnmount != 0:
		clear(to.sectors)
		to.bytes = 0
	case flags&opStart != 0:
		t.regions[id] = nil
	case !begun: // it began before the tail, and is in place
	case flags&opCommit != 0:
		delete(t.regions, id)
		return to.commit(slices.DeleteFunc(list, func(region []byte) bool { return len(region) == 0 }))
	case flags&opContinued != 0 && len(list) > 0:
		list[len(list)-1] = append(list[len(list)-1], data...)
	default:
		t.regions[id] = append(list, bytes.Clone(data))
	}
	return nil
}
