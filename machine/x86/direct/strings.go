// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// repeat copies REP MOVS and REP STOS that are one step. If one faults, the interpreter does the rest of that step.
func (t *translator) repeat(in *inst) {
	if t.reseat(0); in.Op == isa.MOVS {
		t.checkApart(in)
	}
	t.readTo(t0, isa.RCX)
	t.leaveUnlessBelow(12, in.off)
	t.mark(access, in.off)
	if t.distance(t1, amd64.RDI); in.Op == isa.MOVS {
		t.distance(t0, amd64.RSI)
	}
	pointers := [...]amd64.Reg{amd64.RSI, amd64.RDI}
	for i, r := range pointers {
		t.Store(amd64.S64, at(spillAt+8*int32(i)), tempRegs[i])
		t.Lea(amd64.S64, r, sum(r, tempRegs[i], 0))
	}
	t.readTo(t0, isa.RCX)
	t.mark(repeated, in.off)
	if in.Op == isa.MOVS {
		t.RepMovs(sizes[in.Width])
	} else {
		t.RepStos(sizes[in.Width])
	}
	t.write(isa.RCX, t0)
	for i, r := range pointers {
		t.Load(amd64.S64, t0, at(spillAt+8*int32(i)))
		t.Unary(amd64.NOT, amd64.S64, t0)
		t.Lea(amd64.S64, r, sum(r, t0, 1))
	}
}

// checkApart leaves if RDI is just behind RSI, were both in one page: they may be, by two addresses, and the host would not know.
func (t *translator) checkApart(in *inst) {
	t.Mov(amd64.S32, t0, amd64.RSI)
	t.Unary(amd64.NOT, amd64.S32, t0)
	t.Lea(amd64.S32, t0, sum(t0, amd64.RDI, 0))
	t.Rorx(amd64.S32, t0, t0, 8)
	t.lowBits(4)
	t.Jump8(amd64.JRCXZ, amd64.Rel8Len)
	t.Jump8(amd64.JMP8, amd64.Rel32Len)
	t.leave(interpreted, in.off)
}
