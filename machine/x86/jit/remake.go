// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// need says what becomes of flags behind the instruction that made them.
type need uint8

const (
	inHost need = iota // nothing takes the host's flags before they are overwritten
	remade             // they can be made again wherever somebody wants them
	saved              // they can't, since an operand changes before
)

// needed looks at the instructions from one on, for flags that were made from operands.
func (t *translator) needed(from int, operands isa.Registers) need {
	n, lost := inHost, operands == never
	for i := from; i < len(t.insts); i++ {
		f := t.flow[i]
		if f&mayLeave != 0 || leaves(&t.insts[i]) {
			n = remade
		}
		if lost && (n == remade || f&readsFlags != 0) {
			return saved
		}
		if f&writesFlags != 0 {
			return n
		}
		lost = lost || isa.Registers(t.uses[i].writes)&operands != 0
	}
	if lost {
		return saved
	}
	return remade
}

// never is for flags that can't be made again.
const never = ^isa.Registers(0)

// unseen reports whether flags are overwritten before anybody can read them, from an instruction on.
func (t *translator) unseen(from int) bool {
	for i := from; i < len(t.insts); i++ {
		if f := t.flow[i]; f&(readsFlags|mayLeave) != 0 || leaves(&t.insts[i]) || f&writesFlags != 0 {
			return f == writesFlags
		}
	}
	return false
}

// operand is one of an instruction whose flags can be made again.
type operand struct {
	guest          uint8 // register
	number, memory bool
}

func operandOf(in *isa.Inst, a isa.Arg) operand {
	memory := in.Flags&isa.Mem != 0
	switch a {
	case isa.Eb, isa.Ev:
		return operand{guest: in.RM, memory: memory}
	case isa.Gb, isa.Gv:
		return operand{guest: in.Reg}
	case isa.AL, isa.RAXv:
		return operand{guest: isa.RAX}
	}
	return operand{number: true}
}

// remakes reports whether the flags of an instruction can be made again: from which registers when it
// is done, and from which if the value was kept that its first operand had, or its second in memory.
func remakes(in *isa.Inst) (done, kept isa.Registers, ok bool) {
	a, b := operandOf(in, in.Args[0]), operandOf(in, in.Args[1])
	switch in.Op {
	case isa.CMP, isa.TEST:
	case isa.ADD, isa.SUB, isa.AND, isa.OR, isa.XOR:
		if a.memory || b.memory {
			return 0, 0, false
		}
	case isa.SHL, isa.SHR, isa.SAR:
		if n, known := emit.ShiftCount(in); !known || n == 0 || a.memory || in.Size < 4 {
			return 0, 0, false
		}
	default:
		return 0, 0, false
	}
	if !a.memory && a.guest >= isa.AH || !b.number && !b.memory && b.guest >= isa.AH {
		return 0, 0, false
	}
	switch {
	case a.memory:
		done = never
	case b.memory:
		return never, 1 << a.guest, true
	default:
		done = 1 << a.guest
	}
	if !b.number {
		kept = 1 << b.guest
	}
	if in.Op.Is(isa.AnyShift) || in.Op == isa.ADD && kept == done {
		done = never
	}
	if done |= kept; kept == 1<<a.guest && !a.memory {
		kept = 0 // both operands are the value that was kept
	}
	return done, kept, true
}

// plan decides how the flags of an instruction at hand will be there for those behind it, and keeps
// an operand if that is needed. It takes t1.
func (t *translator) plan(in *isa.Inst) (kept bool) {
	done, with, ok := remakes(in)
	if !ok || t.needed(t.now+1, done) != saved || t.needed(t.now+1, with) == saved {
		return false
	}
	r := t1
	if in.Flags&isa.Mem != 0 {
		t.load(in, t1)
	} else {
		r = t.read(operandOf(in, in.Args[0]).guest, t1)
	}
	t.Store(amd64.S64, at(keptAt), r)
	return true
}

// load loads the memory operand.
func (t *translator) load(in *isa.Inst, to amd64.Reg) {
	if size := sizes[in.Width]; size < amd64.S32 {
		t.LoadZX(size, to, t.mem)
	} else {
		t.Load(size, to, t.mem)
	}
}

// remake makes the host's flags once more those that an instruction made. It takes t1 and t2.
func (t *translator) remake(in *isa.Inst, kept bool) {
	size, imm := sizes[in.Size], int32(in.Imm)
	a, b := operandOf(in, in.Args[0]), operandOf(in, in.Args[1])
	var dst, src amd64.Reg
	switch {
	case kept && b.memory:
		t.Load(amd64.S64, t1, at(keptAt))
		dst, src = t.read(a.guest, t2), t1
	case kept:
		t.Load(amd64.S64, t2, at(keptAt))
		dst = t2
	default:
		dst = t.read(a.guest, t2)
	}
	if !b.number && !b.memory {
		if src = dst; a.memory || b.guest != a.guest {
			src = t.read(b.guest, t1)
		}
	}
	do := func(op amd64.ALU) {
		if b.number {
			t.RI(op, size, dst, imm)
		} else {
			t.RR(op, size, dst, src)
		}
	}
	switch in.Op {
	case isa.TEST:
		if b.number {
			t.TestI(size, dst, imm)
		} else {
			t.Test(size, dst, src)
		}
	case isa.CMP:
		do(amd64.CMP)
	case isa.SUB:
		if !kept && (b.number || src != dst) { // else it is 0 now, which has the same flags
			do(amd64.ADD)
		}
		do(amd64.SUB)
	case isa.ADD:
		if !kept {
			do(amd64.SUB)
		}
		do(amd64.ADD)
	case isa.AND, isa.OR, isa.XOR:
		if kept {
			do([...]amd64.ALU{isa.AND: amd64.AND, isa.OR: amd64.OR, isa.XOR: amd64.XOR}[in.Op])
		} else {
			t.Test(size, dst, dst)
		}
	default:
		n, _ := emit.ShiftCount(in)
		t.ShiftI([...]amd64.Shift{isa.SHL: amd64.SHL, isa.SHR: amd64.SHR, isa.SAR: amd64.SAR}[in.Op], size, dst, n)
	}
}

var sizes = [33]amd64.Size{1: amd64.S8, 2: amd64.S16, 4: amd64.S32, 8: amd64.S64}
