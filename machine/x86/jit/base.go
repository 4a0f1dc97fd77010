// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// Windows lie around bases: registers of the guest, by their numbers, and what follows.
const (
	firstSum = 16 // a register and a multiple of another one, by its place in translator.sums
	numBases = 20
	fromCode = numBases // is none: see globals.go
)

type sum struct{ base, index, scale uint8 }

// around finds the base and the displacement of a memory operand, if it has some. Other bases than registers are for loops: elsewhere
// few accesses share one, and to look for those takes as long as they save.
func (t *translator) around(in *isa.Inst) (base uint8, disp int32, ok bool) {
	if !isPlain(in) || in.Index != isa.None && !t.looping {
		return 0, 0, false
	}
	if in.Index == isa.None {
		return in.Base, in.Disp, true
	}
	s := sum{in.Base, in.Index, in.Scale}
	for i := range t.sums[:t.numSums] {
		if t.sums[i] == s {
			return firstSum + uint8(i), in.Disp, true
		}
	}
	if t.numSums == len(t.sums) {
		return 0, 0, false
	}
	t.sums[t.numSums] = s
	t.numSums++
	return firstSum + uint8(t.numSums) - 1, in.Disp, true
}

// parts are the registers that a base is made of.
func (t *translator) parts(base uint8) uint32 {
	if base < firstSum {
		return 1 << base
	}
	s := &t.sums[base-firstSum]
	return 1<<s.base | 1<<s.index
}

// hostOf returns the host's register that holds a base, if one does.
func hostOf(base uint8) (r amd64.Reg, ok bool) {
	if base >= firstSum {
		return 0, false
	}
	r = homes[base]
	return r, r&inFrame == 0
}

// value puts a base and a displacement into a register. It changes no flags, and may take another register.
func (t *translator) value(to, temp amd64.Reg, base uint8, disp int32) {
	if base < firstSum {
		t.add(to, t.read(base, to), disp)
		return
	}
	s := &t.sums[base-firstSum]
	t.Lea(amd64.S64, to, amd64.Mem{Base: t.read(s.base, to), Index: t.read(s.index, temp), Scale: 1 << s.scale, Disp: disp})
}

// accessBy is where the instruction at a place loads or stores, seen from a base.
func (t *translator) accessBy(i int, base uint8, store bool) (disp, size int32, ok bool) {
	in := &t.insts[i]
	if base < firstSum {
		return registerAccess(in, base, store)
	}
	return in.Disp, int32(in.Width), isPlain(in) && in.Writes() == store && t.sums[base-firstSum] == sum{in.Base, in.Index, in.Scale}
}

// moves reports whether an instruction leaves a base, but for a constant that it adds.
func (t *translator) moves(i int, base uint8) (by int32, same bool) {
	if base < firstSum {
		return t.registerMoves(i, base)
	}
	s := &t.sums[base-firstSum]
	one, same := t.registerMoves(i, s.base)
	other, also := t.registerMoves(i, s.index)
	both := int64(one) + int64(other)<<s.scale
	return int32(both), same && also && emit.IsNear(both)
}

// registerAccess is where an instruction loads or stores, seen from a register.
func registerAccess(in *isa.Inst, base uint8, store bool) (disp, size int32, ok bool) {
	switch {
	case in.Op == isa.PUSH || in.Op == isa.CALL:
		if store {
			return -int32(in.Size), int32(in.Size), base == isa.RSP
		}
	case in.Op == isa.POP || in.Op == isa.RET:
		return 0, int32(in.Size), base == isa.RSP && !store
	case in.Op == isa.LEAVE:
		return 0, int32(in.Size), base == isa.RBP && !store
	}
	return in.Disp, int32(in.Width), in.Base == base && in.Index == isa.None && isPlain(in) && in.Writes() == store
}

// isPlain reports whether the address of a memory operand is a base and a displacement.
func isPlain(in *isa.Inst) bool {
	return in.Flags&isa.Mem != 0 && in.Base <= isa.RIP && in.Base != isa.None && in.Addr == 8 && in.Seg != isa.FS && in.Seg != isa.GS &&
		emit.IsNear(int64(in.Disp)) && in.Op != isa.LEA && in.Op != isa.NOP && in.Op != isa.PREFETCH && in.Op != isa.CLFLUSH &&
		!in.Op.Is(isa.Gather) // the index is a vector
}

// registerMoves reports whether an instruction leaves a register, but for a constant that it adds.
func (t *translator) registerMoves(i int, reg uint8) (by int32, same bool) {
	if t.uses[i].writes>>reg&1 == 0 {
		return 0, true
	}
	in := &t.insts[i]
	imm := in.Args[1] == isa.Ibs || in.Args[1] == isa.Iz
	switch op := in.Op; {
	case op == isa.PUSH || op == isa.CALL:
		return -int32(in.Size), true
	case op == isa.POP:
		return int32(in.Size), reg == isa.RSP && in.RM != isa.RSP
	case int32(in.Size) != t.word:
	case op == isa.ADD && imm && emit.IsNear(int64(in.Imm)):
		return int32(in.Imm), true
	case op == isa.SUB && imm && emit.IsNear(int64(in.Imm)):
		return -int32(in.Imm), true
	case op == isa.INC:
		return 1, true
	case op == isa.DEC:
		return -1, true
	case op == isa.LEA && in.Base == reg && in.Index == isa.None && in.Addr == 8 && emit.IsNear(int64(in.Disp)):
		return in.Disp, true
	}
	return 0, false
}
