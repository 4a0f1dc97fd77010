// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// operands are the host's registers for the fields of an instruction. Vector registers and
// digits of opcodes have the guest's numbers.
type operands struct {
	reg, rm, v amd64.Reg
	mem        *amd64.Mem // in the place of rm
}

// copy writes an instruction with other operands.
func (t *translator) copy(in *isa.Inst, k *kind, o operands) {
	if !k.quick || in.Reg >= isa.AH || in.RM >= isa.AH {
		t.copyAny(in, t.code[in.Off:][:in.Len], o)
		return
	}
	rex := uint64(o.reg) >> 3 << 2
	if o.mem != nil {
		rex |= uint64(o.mem.Index)>>3<<1 | uint64(o.mem.Base)>>3
	} else {
		rex |= uint64(o.rm) >> 3
	}
	if in.Flags&isa.Wide != 0 {
		rex |= 8
	}
	w, n := uint64(k.prefix), uint(k.prefixLen)
	if rex != 0 || in.Flags&isa.REX != 0 {
		w |= (0x40 | rex) << (n & 63)
		n += 8
	}
	w |= uint64(k.code) << (n & 63)
	n += uint(k.codeLen)
	if o.mem != nil {
		t.Put(w, n/8)
		t.memory(byte(o.reg), o.mem)
	} else {
		t.Put(w|uint64(0xc0|o.reg&7<<3|o.rm&7)<<(n&63), n/8+1)
	}
	if k.imm != 0 {
		t.Put(in.Imm, uint(k.imm))
	}
}

// copyAny does so with an instruction whose bytes are b. AH to BH have no register beside them that needs REX: see encodes.
func (t *translator) copyAny(in *isa.Inst, b []byte, o operands) {
	rex, i := byte(0), 0
	var size, repeat []byte // one prefix of each kind, the last: with all of them it might get too long
prefix:
	for ; ; i++ {
		switch p := b[i]; {
		case p == 0x66:
			size, rex = b[i:i+1], 0
		case p == 0xf2 || p == 0xf3:
			repeat, rex = b[i:i+1], 0
		case p == 0xf0 || p == 0x67 || p&0xe7 == 0x26 || p == 0x64 || p == 0x65:
			rex = 0 // lock: nobody else runs; the address is in t0
		case p&0xf0 == 0x40 && t.word == longWord:
			rex = p
		default:
			break prefix
		}
	}
	if b[i] == evex {
		t.copyEVEX(in, o)
		return
	}
	if in.Op == isa.VZEROUPPER && t.word == shortWord {
		t.clearUppers()
		return
	}
	if in.Flags&isa.VEX != 0 {
		t.copyVEX(in, b, i, o)
		return
	}
	number := func(r amd64.Reg) byte {
		if r >= isa.AH && r < isa.AH+4 {
			return byte(r) - isa.AH + 4
		}
		return byte(r)
	}
	reg, rm := number(o.reg), number(o.rm)
	next := rex&8 | reg>>3<<2 | rm>>3
	if o.mem != nil {
		next = rex&8 | reg>>3<<2 | byte(o.mem.Index)>>3<<1 | byte(o.mem.Base)>>3
	}
	if t.bytes(size...); b[i] == 0x0f { // it is idle before other opcodes, but not for all hosts: F3 41 90 is PAUSE for Intel's
		t.bytes(repeat...)
	}
	if rex != 0 || next != 0 {
		t.bytes(next | 0x40)
	}
	if in.ModRM == 0 {
		if t.word == longWord || !t.copyCompat(in, b[i], rm, o.mem) {
			t.copyOpcode(in, b[i:], rm)
		}
		return
	}
	t.bytes(b[i:in.ModRM]...)
	t.modRM(in, b, reg, rm, o.mem)
}

// copyOpcode writes an opcode that has a register in its last three bits, and what follows.
func (t *translator) copyOpcode(in *isa.Inst, b []byte, rm byte) {
	n := 1
	if b[0] == 0x0f {
		n = 2
	}
	t.bytes(b[:n-1]...)
	op := b[n-1]
	if in.General().RM {
		op = op&^7 | rm&7
	}
	t.bytes(op)
	t.bytes(b[n:]...)
}

// copyVEX writes an instruction whose VEX prefix is at i, with the long one.
func (t *translator) copyVEX(in *isa.Inst, b []byte, i int, o operands) {
	table, last, w := byte(1), b[i+1], byte(0)
	opcode := i + 2
	if b[i] == 0xc4 {
		table, last, w = b[i+1]&31, b[i+2], b[i+2]&0x80
		opcode++
	}
	if t.word == shortWord && takesGeneral(in) {
		w = 0 // it means nothing there
	}
	reg, rm, index := byte(o.reg), byte(o.rm), byte(0)
	if o.mem != nil {
		rm, index = byte(o.mem.Base), byte(o.mem.Index)
	}
	t.bytes(0xc4, (^reg>>3&1)<<7|(^index>>3&1)<<6|(^rm>>3&1)<<5|table, w|^byte(o.v)&15<<3|last&7, b[opcode])
	if in.ModRM != 0 { // but for VZEROUPPER
		t.modRM(in, b, reg, rm, o.mem)
	}
}

// modRM writes the operands and the immediate.
func (t *translator) modRM(in *isa.Inst, b []byte, reg, rm byte, mem *amd64.Mem) {
	if mem != nil {
		t.memory(reg, mem)
	} else {
		t.bytes(0xc0 | reg&7<<3 | rm&7)
	}
	t.bytes(b[in.ModRM+operandLen(b[in.ModRM:]) : in.Len]...)
}

// memory writes ModRM, SIB and displacement for memory at a register, or at the sum of two.
func (a *asm) memory(reg byte, m *amd64.Mem) {
	w, n := uint64(0x40|reg&7<<3|byte(m.Base)&7), uint(8)
	if m.Scale != 0 {
		w, n = uint64(0x40|reg&7<<3|4)|uint64(byte(m.Index)&7<<3|byte(m.Base)&7)<<8, 16
	} else if m.Base&7 == amd64.RSP { // its number announces SIB
		w, n = w|0x24<<8, 16
	}
	if int32(int8(m.Disp)) == m.Disp {
		a.Put(w|uint64(byte(m.Disp))<<n, n/8+1)
	} else {
		a.Put(w^0xc0|uint64(uint32(m.Disp))<<n, n/8+4)
	}
}

// operandLen is the length of ModRM, SIB and displacement (SDM vol. 2, tables 2-2 and 2-3).
func operandLen(b []byte) uint8 {
	mod, rm := b[0]>>6, b[0]&7
	if mod == 3 {
		return 1
	}
	n := uint8(1)
	if rm == 4 {
		n++
		rm = b[1] & 7
	}
	switch {
	case mod == 1:
		n++
	case mod == 2, rm == 5 && mod == 0:
		n += 4
	}
	return n
}
