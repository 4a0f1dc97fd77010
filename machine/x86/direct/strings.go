// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// repeat translates REP MOVS and REP STOS with a count that fits in one step. If the host's instruction
// faults, the interpreter finishes that step.
func (t *translator) repeat(in *inst) {
	if t.reassign(0); in.Op == isa.MOVS {
		t.exitIfOverlapping(in)
	}
	t.readTo(t0, isa.RCX)
	t.exitUnlessBelow(12, in.off)
	t.addSite(access, in.off)
	if t.loadZoneOffset(t1, amd64.RDI); in.Op == isa.MOVS {
		t.loadZoneOffset(t0, amd64.RSI)
	}
	pointers := [...]amd64.Reg{amd64.RSI, amd64.RDI}
	for i, r := range pointers {
		t.Store(amd64.S64, at(scratchAt+8*int32(i)), tempRegs[i])
		t.Lea(amd64.S64, r, sum(r, tempRegs[i], 0))
	}
	t.readTo(t0, isa.RCX)
	t.addSite(repeated, in.off)
	if in.Op == isa.MOVS {
		t.RepMovs(sizes[in.Width])
	} else {
		t.RepStos(sizes[in.Width])
	}
	t.write(isa.RCX, t0)
	for i, r := range pointers {
		t.Load(amd64.S64, t0, at(scratchAt+8*int32(i)))
		t.Unary(amd64.NOT, amd64.S64, t0)
		t.Lea(amd64.S64, r, sum(r, t0, 1))
	}
}

// isSingleString reports whether an instruction is MOVS, STOS or LODS with usual addresses and without REP.
func (in *inst) isSingleString() bool {
	return (in.Op == isa.MOVS || in.Op == isa.STOS || in.Op == isa.LODS) && in.Flags&(isa.Rep|isa.Repne|isa.SegOver) == 0 && in.Addr == 8
}

// singleString translates such an instruction. The pointers move only after both accesses.
func (t *translator) singleString(in *inst) {
	value, size := amd64.RAX, sizes[in.Width]
	if in.Op == isa.MOVS {
		value = t.clobber(t1)
	}
	t.reassign(0)
	t.addSite(access, in.off)
	if in.Op != isa.STOS {
		t.loadZoneOffset(t.clobber(t0), amd64.RSI)
		t.Load(size, value, sum(t0, amd64.RSI, 0))
	}
	if in.Op != isa.LODS {
		t.loadZoneOffset(t.clobber(t0), amd64.RDI)
		t.Store(size, sum(t0, amd64.RDI, 0), value)
		t.Lea(amd64.S64, amd64.RDI, amd64.At(amd64.RDI, int32(in.Width)))
	}
	if in.Op != isa.STOS {
		t.Lea(amd64.S64, amd64.RSI, amd64.At(amd64.RSI, int32(in.Width)))
	}
}

// exitIfOverlapping exits if the page offset of RDI is just above that of RSI. Two different addresses may be
// the same page of RAM, and the host would then not notice that the ranges overlap.
func (t *translator) exitIfOverlapping(in *inst) {
	t.Mov(amd64.S32, t0, amd64.RSI)
	t.Unary(amd64.NOT, amd64.S32, t0)
	t.Lea(amd64.S32, t0, sum(t0, amd64.RDI, 0))
	t.Rorx(amd64.S32, t0, t0, 8)
	t.lowBits(4)
	t.Jump8(amd64.JRCXZ, amd64.Rel8Len)
	t.Jump8(amd64.JMP8, amd64.Rel32Len)
	t.exit(interpreted, in.off)
}
