// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// count is the number of bits of a shift, if the instruction says it.
func count(in *isa.Inst) (n uint8, ok bool) {
	arg := in.Args[1]
	if in.Op == isa.SHLD || in.Op == isa.SHRD {
		arg = in.Args[2]
	}
	mask := uint8(31)
	if in.Size == 8 {
		mask = 63
	}
	switch arg {
	case isa.CL:
		return 0, false
	case isa.One:
		return 1, true
	}
	return uint8(in.Imm) & mask, true
}

// shift copies a shift or rotation.
func (t *translator) shift(in *isa.Inst) {
	if e, known := shiftEffects(in); known {
		t.copied(in, e)
	} else {
		t.shiftByCL(in, e)
	}
}

// shiftEffects are those of one: by 0 it changes no flags, and by more than 1 it leaves OF undefined.
func shiftEffects(in *isa.Inst) (e isa.Effects, known bool) {
	n, known := count(in)
	e = in.Op.Effects()
	switch {
	case !known:
	case n == 0:
		e = isa.Effects{}
	case n > 1:
		e.Writes, e.Undefined = e.Writes&^isa.OF, e.Undefined|isa.OF
	}
	return e, known
}

// shiftByCL keeps those flags that the number of bits defines, unless nobody will see them.
func (t *translator) shiftByCL(in *isa.Inst, e isa.Effects) {
	if e.Reads == 0 && t.unseen(t.now+1) {
		t.copied(in, isa.Effects{Writes: isa.Arithmetic})
		return
	}
	if in.Size < 4 && !in.Op.Is(isa.Rotate) { // by more than there is: the interpreter knows the flags
		t.begin()
		t.Mov(amd64.S32, t1, amd64.RCX)
		t.RI(amd64.AND, amd64.S32, t1, 31)
		t.RI(amd64.CMP, amd64.S32, t1, 8*int32(in.Size))
		t.toInterpreter(amd64.AE)
	}
	if in.Flags&isa.Mem != 0 {
		t.reach(in, access{size: in.Width, store: true})
	}
	t.restore()
	t.Store(amd64.S64, at(spillAt), amd64.RCX)
	t.operation(in)
	t.Load(amd64.S64, t2, at(spillAt))
	t.Mov(amd64.S64, t1, amd64.RAX)
	t.bytes(0x9f, 0x0f, 0x90, 0xc0) // lahf; seto al
	mask, masks := int32(31), masksAt
	if in.Size == 8 {
		mask = 63
	}
	if in.Op.Is(isa.Rotate) {
		masks += 128
	}
	t.RI(amd64.AND, amd64.S32, t2, mask)
	t.RM(amd64.AND, amd64.S16, amd64.RAX, amd64.Mem{Base: frame, Index: t2, Scale: 2, Disp: masks})
	t.Store(amd64.S16, at(flagsAt), amd64.RAX)
	t.Mov(amd64.S64, amd64.RAX, t1)
	t.flags = flags{saved: true}
}

// SetMasks fills in Masks.
func (f *Frame) SetMasks() {
	for n := range f.Masks[0] {
		shifts, rotations := uint16(isa.Arithmetic), uint16(isa.Arithmetic)
		if n > 0 {
			shifts &^= isa.AF
		}
		if n > 1 {
			shifts, rotations = shifts&^isa.OF, rotations&^isa.OF
		}
		f.Masks[0][n], f.Masks[1][n] = savedMask(shifts), savedMask(rotations)
	}
}
