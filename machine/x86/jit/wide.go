// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// AVX-512: its instructions are copied like others, and its registers come and go with those of AVX, for guests that have them.

// Where registers are, from Layout.Wide on: the upper halves of ZMM0 to ZMM15, ZMM16 to ZMM31, and the masks.
const (
	wideUpperAt = 16 * 32
	wideMasksAt = wideUpperAt + 16*64
)

func init() {
	notCopied[isa.WIDEGATHER], notCopied[isa.WIDESCATTER], notCopied[isa.WIDEESTIMATE] = true, true, true
}

// decode decodes an instruction that the guest has.
func (t *translator) decode(in *isa.Inst, b []byte) (ok bool) {
	if t.word == shortWord {
		return t.decodeCompat(in, b)
	}
	if t.wide != 0 {
		return isa.DecodeWide(in, b, isa.Bits64)
	}
	return isa.DecodeTo(in, b, isa.Bits64)
}

// evex is the first byte of an EVEX prefix.
const evex = 0x62

// atVectors writes an instruction with EVEX.66 whose memory operand is at a place behind RBP, which is a multiple of 32 or 64.
func (a *asm) atVectors(table, opcode byte, reg, at int32) {
	a.bytes(evex, 0x60|byte(^reg>>3&1)<<7|byte(^reg>>4&1)<<4|table, 0xfd, 0x48, opcode, 0x85|byte(reg&7)<<3,
		byte(at), byte(at>>8), byte(at>>16), byte(at>>24))
}

// loadHigh loads the upper halves of ZMM0 to ZMM15 from where t0 points to, loadWide the other registers.
func (a *asm) loadHigh() {
	for i := int32(0); a.wide != 0 && i < 16; i++ {
		reg := i
		at := a.wide + 32*i
		a.bytes(evex, 0x60|byte(^reg>>3&1)<<7|0x10|3, 0xfd&^0x78|byte(^reg&15)<<3, 0x48, 0x3a, 0x85|byte(reg&7)<<3,
			byte(at), byte(at>>8), byte(at>>16), byte(at>>24), 1) // vinserti64x4
	}
}

func (a *asm) loadWide() {
	for i := int32(0); a.wide != 0 && i < 16; i++ {
		a.atVectors(1, 0x10, 16+i, a.wide+wideUpperAt+64*i) // vmovupd
	}
	a.masks(0x90)
}

// storeWide stores all.
func (a *asm) storeWide() {
	for i := int32(0); a.wide != 0 && i < 16; i++ {
		a.atVectors(3, 0x3b, i, a.wide+32*i) // vextracti64x4
		a.bytes(1)
		a.atVectors(1, 0x11, 16+i, a.wide+wideUpperAt+64*i)
	}
	a.masks(0x91)
}

// masks moves the mask registers: kmovq.
func (a *asm) masks(opcode byte) {
	for i := int32(0); a.wide != 0 && i < 8; i++ {
		at := a.wide + wideMasksAt + 8*i
		a.bytes(0xc4, 0xe1, 0xf8, opcode, 0x85|byte(i)<<3, byte(at), byte(at>>8), byte(at>>16), byte(at>>24))
	}
}

// copyEVEX writes an instruction with an EVEX prefix.
func (t *translator) copyEVEX(in *isa.Inst, o operands) {
	e := isa.Encoded(in.Imm)
	reg, rm, v := byte(o.reg), byte(o.rm), byte(o.v)
	if e.Places(false)[0] == isa.Nothing {
		reg = e.Digit()
	}
	index := rm >> 4 & 1 // X is the highest bit of a vector register
	if o.mem != nil {
		rm, index = byte(o.mem.Base), byte(o.mem.Index)>>3&1
	}
	t.bytes(evex, (^reg>>3&1)<<7|(^index&1)<<6|(^rm>>3&1)<<5|(^reg>>4&1)<<4|e.Map(), e.W()<<7|^v&15<<3|4|e.Prefix(),
		e.Last(o.mem != nil)|(^v>>4&1)<<3|e.Mask(), e.Opcode())
	if o.mem == nil {
		t.bytes(0xc0 | reg&7<<3 | rm&7)
	} else {
		t.memoryEVEX(reg, o.mem, e.Unit(in))
	}
	if e.HasImmediate() {
		t.bytes(e.Immediate())
	}
}

// memoryEVEX is memory where a short displacement counts units.
func (t *translator) memoryEVEX(reg byte, m *amd64.Mem, unit int32) {
	mod, n := byte(0x40), m.Disp/unit
	small := n*unit == m.Disp && int32(int8(n)) == n
	if !small {
		mod, n = 0x80, m.Disp
	}
	switch {
	case m.Scale != 0:
		t.bytes(mod|reg&7<<3|4, byte(m.Index)&7<<3|byte(m.Base)&7)
	case m.Base == amd64.R12: // its number announces SIB
		t.bytes(mod|reg&7<<3|4, 0x24)
	default:
		t.bytes(mod | reg&7<<3 | byte(m.Base)&7)
	}
	t.bytes(byte(n))
	if !small {
		t.bytes(byte(n>>8), byte(n>>16), byte(n>>24))
	}
}
