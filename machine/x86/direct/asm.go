// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"math/bits"

	"tandem/machine/jit/amd64"
)

// What only this translator writes. Places are those of the Cache.

const (
	opLoop  = 0xe2 // jumps unless t0 is 1
	opJRCXZ = 0xe3 // jumps if it is 0
	opCall  = 0xe8
	opJump  = 0xe9
	opShort = 0xeb

	jumpLen = 5 // of opCall and opJump
)

var sizes = [9]amd64.Size{1: amd64.S8, 2: amd64.S16, 4: amd64.S32, 8: amd64.S64}

func (t *translator) here() int32 { return int32(len(t.Code)) }

func (t *translator) bytes(b ...byte) { t.Code = append(t.Code, b...) }

func (t *translator) jumpTo(op uint64, place int32) {
	t.Put(op|uint64(uint32(place-t.here()-jumpLen))<<8, jumpLen)
}

// jumpShort is for a place just before.
func (t *translator) jumpShort(op byte, place int32) { t.bytes(op, byte(place-t.here()-2)) }

// skip writes a short jump to a place just behind, and land is called there.
func (t *translator) skip(op byte) (end int32) {
	t.bytes(op, 0)
	return t.here()
}

func (t *translator) land(end int32) { t.Code[end-1] = byte(t.here() - end) }

// ifZero writes what follows where a sum is 0, as it mostly is, and what follows elsewhere. What is written first must end with a jump.
//
// With LOOP the usual way takes no jump. But only AMD's processors are quick with it.
func (t *translator) ifZero(m amd64.Mem, then, otherwise func()) {
	op, first, second := byte(opJRCXZ), otherwise, then
	if t.Loops() {
		op, first, second = opLoop, then, otherwise
		m.Disp++
	}
	t.Lea(amd64.S64, t0, m)
	short := t.skip(op)
	first()
	t.land(short)
	second()
}

// unlessZero jumps to a place just before where it isn't, and else goes on.
func (t *translator) unlessZero(m amd64.Mem, place int32) {
	if !t.Loops() {
		t.ifZero(m, func() {}, func() { t.jumpShort(opShort, place) })
		return
	}
	m.Disp++
	t.Lea(amd64.S64, t0, m)
	t.jumpShort(opLoop, place)
}

func sum(a, b amd64.Reg, disp int32) amd64.Mem {
	return amd64.Mem{Base: a, Index: b, Scale: 1, Disp: disp}
}

// ofPage is a field of the whereabouts of the page at hand.
func (t *translator) ofPage(field int32) amd64.Mem {
	return at(pagesAt + pageApart*int32(t.page.number) + field)
}

// lea is Lea of an address that may have noBase.
func (t *translator) lea(size amd64.Size, to amd64.Reg, m amd64.Mem) {
	if m.Base == noBase {
		t.baseless(0x8d, size, to, m)
	} else {
		t.Lea(size, to, m)
	}
}

// baseless writes an instruction whose memory operand has no base (SDM vol. 2, table 2-3).
func (t *translator) baseless(opcode byte, size amd64.Size, reg amd64.Reg, m amd64.Mem) {
	if m.Scale == 0 {
		m.Index, m.Scale = amd64.RSP, 1
	}
	if rex := byte(size/amd64.S64)<<3 | byte(reg)>>3<<2 | byte(m.Index)>>3<<1; rex != 0 {
		t.bytes(0x40 | rex)
	}
	t.bytes(opcode, byte(reg)&7<<3|4, byte(bits.TrailingZeros8(m.Scale))<<6|byte(m.Index)&7<<3|5)
	t.Put(uint64(m.Disp), 4)
}
