// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"math/bits"

	"tandem/machine/x86/isa"
)

// decoded is what the interpreter has decoded, of all pages. Now and then it forgets all at
// once, and never a part: a page that was stored to is another codePage from then on.
type decoded struct {
	blocks []block // a hash table, half of it taken at most
	shift  uint8   // of a hash
	taken  int
	insts  []inst // of the blocks, one after the other
}

// block is a run of consecutive insts, or an address that may become the beginning of one.
type block struct {
	key   uint64 // the codePage's id and the offset, 0 if the place is free
	first uint32 // in insts, plus 1
}

// Bounds of the table's size. With a translator the interpreter runs only what is cold, and can
// do with less. There are twice as many insts at most.
const (
	minBlocks      = 1 << 12
	maxBlocks      = 1 << 19
	maxBlocksByJIT = 1 << 16
	maxBlock       = 64 // instructions
)

// find returns the block of a key, or the free place for it.
func (d *decoded) find(key uint64) *block {
	const golden = 0x9e37_79b9_7f4a_7c15
	for i := key * golden >> d.shift; ; i++ {
		if b := &d.blocks[i&uint64(len(d.blocks)-1)]; b.key == key || b.key == 0 {
			return b
		}
	}
}

// block returns that of a key, a new one if there is none. It is good until the next call.
func (s *System) block(key uint64) *block {
	d := &s.decoded
	if 2*d.taken >= len(d.blocks) || len(d.insts) >= 2*len(d.blocks) {
		s.growDecoded()
	}
	b := d.find(key)
	if b.key == 0 {
		b.key = key
		d.taken++
	}
	return b
}

// growDecoded begins anew, with a larger table if it may be.
func (s *System) growDecoded() {
	d, most := &s.decoded, maxBlocks
	if s.engine.jit != nil {
		most = maxBlocksByJIT
	}
	if n := len(d.blocks); n < most {
		d.blocks = make([]block, max(minBlocks, 2*n))
		d.shift = uint8(65 - bits.Len(uint(len(d.blocks))))
	}
	s.ForgetDecoded()
}

// ForgetDecoded drops what is decoded. What is translated stays. An interpreter may go on with
// the block that it is in.
func (s *System) ForgetDecoded() {
	d := &s.decoded
	clear(d.blocks)
	d.taken, d.insts = 0, d.insts[:0]
}

// decode decodes the instructions from an offset of the page on, as far as a block goes.
// There are none where the first straddles two pages.
func (s *System) decode(cp *codePage, off uint64) []inst {
	b, d, code := s.block(cp.id|off), &s.decoded, s.RAM.Page(cp.pfn)
	first := len(d.insts)
	for n := 0; n < maxBlock && off < uint64(len(code)); n++ {
		var in inst
		if !s.decodeTo(&in, code[off:], cp.mode) {
			break
		}
		in.Off = uint16(off)
		s.bind(&in, cp.mode)
		d.insts = append(d.insts, in)
		off += uint64(in.Len)
		if endsBlock(in.Op) {
			break
		}
	}
	insts := d.insts[first:]
	for i := range insts {
		insts[i].Left = uint8(len(insts) - i)
	}
	if len(insts) > 0 {
		b.first = uint32(first) + 1
	}
	return insts
}

// endsBlock reports whether no instruction can follow in the same block.
func endsBlock(op isa.Op) bool {
	switch op {
	case isa.JMP, isa.CALL, isa.RET, isa.JMPF, isa.CALLF, isa.RETF, isa.IRET, isa.SYSCALL, isa.SYSRET, isa.SYSENTER,
		isa.SYSEXIT, isa.HLT, isa.INT, isa.INT3, isa.INT1, isa.UD2, isa.Illegal, isa.TooLong, isa.PAUSE:
		return true
	}
	return false
}
