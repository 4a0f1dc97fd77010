// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"math/bits"

	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// maxRepeat is how many iterations a step has at most.
const maxRepeat = 4096

// strings copies REP STOS and REP MOVS that go upwards, page by page. The interpreter has the others, and what is left of
// one at a page that can't be in the TLB: that is the same step still.
func (t *translator) strings(in *isa.Inst) {
	interpret := Site{Reason: core.Interpret}
	t.clobber()
	t.held = held{}
	t.TestMI(amd64.S32, t.processor(t1, t.layout.CPU.Flags), flagDF)
	t.leaveIf(amd64.NE, interpret)
	t.RI(amd64.CMP, amd64.S64, amd64.RCX, maxRepeat)
	t.leaveIf(amd64.A, interpret)
	again, done := t.NewLabel(), t.NewLabel()
	t.Bind(again)
	t.resume = t.Here()
	t.Test(amd64.S64, amd64.RCX, amd64.RCX)
	t.Jcc(amd64.E, done)

	moves := in.Op == isa.MOVS
	if moves {
		t.difference(amd64.RSI, false)
		t.Store(amd64.S64, at(spillAt), t1)
		if in.Width > 1 { // an element in two pages may fault, and then nothing is stored to
			t.rest(t2, amd64.RSI)
			t.RI(amd64.CMP, amd64.S64, t2, int32(in.Width))
			t.leaveIf(amd64.B, interpret)
		}
	}
	t.difference(amd64.RDI, true)
	t.rest(t2, amd64.RDI)
	if moves {
		t.rest(t0, amd64.RSI)
		t.RR(amd64.CMP, amd64.S64, t2, t0)
		t.Cmov(amd64.A, amd64.S64, t2, t0)
	}
	if in.Width > 1 {
		t.ShiftI(amd64.SHR, amd64.S64, t2, uint8(bits.TrailingZeros8(in.Width)))
		t.leaveIf(amd64.E, interpret) // an element is in two pages
	}
	t.RR(amd64.CMP, amd64.S64, t2, amd64.RCX)
	t.Cmov(amd64.A, amd64.S64, t2, amd64.RCX)
	t.RR(amd64.SUB, amd64.S64, amd64.RCX, t2)
	t.Store(amd64.S64, at(spillAt+8), amd64.RCX)
	t.Mov(amd64.S64, amd64.RCX, t2)

	t.RR(amd64.ADD, amd64.S64, amd64.RDI, t1)
	if moves {
		t.RM(amd64.ADD, amd64.S64, amd64.RSI, at(spillAt))
	}
	t.Bytes(t.code[in.Off:][:in.Len]...)
	t.RR(amd64.SUB, amd64.S64, amd64.RDI, t1)
	if moves {
		t.RM(amd64.SUB, amd64.S64, amd64.RSI, at(spillAt))
	}
	t.Load(amd64.S64, amd64.RCX, at(spillAt+8))
	t.Jmp(again)
	t.Bind(done)
}

// difference puts into t1 what is to be added to an address in a register for the host's.
func (t *translator) difference(r amd64.Reg, store bool) {
	t.Mov(amd64.S64, t0, r)
	t.page(1, access{size: 1, store: store})
	t.Mov(amd64.S64, t1, t0)
	t.RR(amd64.SUB, amd64.S64, t1, r)
}

// rest puts into a register how many bytes there are from an address to the end of its page.
func (t *translator) rest(dst, r amd64.Reg) {
	t.Mov(amd64.S64, dst, r)
	t.RI(amd64.OR, amd64.S64, dst, pageSize-1)
	t.RR(amd64.SUB, amd64.S64, dst, r)
	t.RI(amd64.ADD, amd64.S64, dst, 1)
}
