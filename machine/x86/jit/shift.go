// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// shift copies a shift or rotation.
func (t *translator) shift(in *isa.Inst) {
	if e, known := emit.Effects(in); known {
		t.copied(in, e)
	} else {
		t.shiftByCL(in, e)
	}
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
	t.FlagsToAX()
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
