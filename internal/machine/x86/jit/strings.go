// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"math/bits"

	"tandem/internal/machine/core"
	"tandem/internal/machine/jit/amd64"
	"tandem/internal/machine/x86/isa"
)

// maxRepeat is the most iterations of a string instruction that count as one step.
const maxRepeat = 4096

// isSingleString reports whether an instruction is a string instruction without REP, with the usual segments and
// address size.
func (t *translator) isSingleString(in *isa.Inst) bool {
	switch in.Op {
	case isa.MOVS, isa.STOS, isa.LODS, isa.SCAS:
		return in.Flags&(isa.Rep|isa.Repne|isa.SegOver) == 0 && int32(in.Addr) == t.word
	}
	return false
}

// strings translates a string instruction. It is left to the interpreter while the direction flag is set.
func (t *translator) strings(in *isa.Inst) {
	t.beginRestartable()
	t.TestMI(amd64.S32, t.cpuField(t1, t.layout.CPU.Flags), flagDF)
	t.interpretIf(amd64.NE)
	if t.isSingleString(in) {
		t.singleString(in)
	} else {
		t.repeatedString(in)
	}
}

// singleString translates MOVS, STOS, LODS and SCAS without REP.
func (t *translator) singleString(in *isa.Inst) {
	size := sizes[in.Width]
	element := func(r amd64.Reg, store bool) amd64.Mem {
		t.Mov(amd64.S64, t0, r)
		t.lookupPage(int32(in.Width), access{size: in.Width, store: store, exact: true})
		return amd64.At(t0, 0)
	}
	switch in.Op {
	case isa.LODS:
		t.Load(size, amd64.RAX, element(amd64.RSI, false))
	case isa.STOS:
		t.Store(size, element(amd64.RDI, true), amd64.RAX)
	case isa.SCAS:
		t.RM(amd64.CMP, size, amd64.RAX, element(amd64.RDI, false))
		t.flags = flags{host: true, producer: int16(t.current)}
	default:
		t.mem = element(amd64.RSI, false)
		t.load(in, t1)
		t.Store(amd64.S64, at(scratchAt), t1)
		to := element(amd64.RDI, true)
		t.Load(amd64.S64, t1, at(scratchAt))
		t.Store(size, to, t1)
	}
	if in.Op == isa.LODS || in.Op == isa.MOVS {
		t.Lea(sizes[t.word], amd64.RSI, amd64.At(amd64.RSI, int32(in.Width)))
	}
	if in.Op != isa.LODS {
		t.Lea(sizes[t.word], amd64.RDI, amd64.At(amd64.RDI, int32(in.Width)))
	}
}

// repeatedString translates REP STOS and REP MOVS, page by page. The interpreter finishes the instruction, within
// the same step, at a page that cannot be in the TLB.
func (t *translator) repeatedString(in *isa.Inst) {
	interpret := Exit{Reason: core.Interpret}
	t.RI(amd64.CMP, amd64.S64, amd64.RCX, maxRepeat)
	t.exitIf(amd64.A, interpret)
	again, done := t.NewLabel(), t.NewLabel()
	t.Bind(again)
	t.resume = t.Here()
	t.Test(amd64.S64, amd64.RCX, amd64.RCX)
	t.Jcc(amd64.E, done)

	moves := in.Op == isa.MOVS
	if moves {
		t.hostOffset(amd64.RSI, false)
		t.Store(amd64.S64, at(scratchAt), t1)
		if in.Width > 1 { // an element that crosses pages may fault, and then the destination must not become dirty
			t.bytesToPageEnd(t2, amd64.RSI)
			t.RI(amd64.CMP, amd64.S64, t2, int32(in.Width))
			t.exitIf(amd64.B, interpret)
		}
	}
	t.hostOffset(amd64.RDI, true)
	t.bytesToPageEnd(t2, amd64.RDI)
	if moves {
		t.bytesToPageEnd(t0, amd64.RSI)
		t.RR(amd64.CMP, amd64.S64, t2, t0)
		t.Cmov(amd64.A, amd64.S64, t2, t0)
	}
	if in.Width > 1 {
		t.ShiftI(amd64.SHR, amd64.S64, t2, uint8(bits.TrailingZeros8(in.Width)))
		t.exitIf(amd64.E, interpret) // an element crosses a page boundary
	}
	t.RR(amd64.CMP, amd64.S64, t2, amd64.RCX)
	t.Cmov(amd64.A, amd64.S64, t2, amd64.RCX)
	t.RR(amd64.SUB, amd64.S64, amd64.RCX, t2)
	t.Store(amd64.S64, at(scratchAt+8), amd64.RCX)
	t.Mov(amd64.S64, amd64.RCX, t2)

	t.RR(amd64.ADD, amd64.S64, amd64.RDI, t1)
	if moves {
		t.RM(amd64.ADD, amd64.S64, amd64.RSI, at(scratchAt))
	}
	t.Bytes(t.code[in.Off:][:in.Len]...)
	t.RR(amd64.SUB, amd64.S64, amd64.RDI, t1)
	if moves {
		t.RM(amd64.SUB, amd64.S64, amd64.RSI, at(scratchAt))
	}
	t.Load(amd64.S64, amd64.RCX, at(scratchAt+8))
	t.Jmp(again)
	t.Bind(done)
}

// hostOffset puts into t1 the offset from the guest address in r to its host address.
func (t *translator) hostOffset(r amd64.Reg, store bool) {
	t.Mov(amd64.S64, t0, r)
	t.lookupPage(1, access{size: 1, store: store})
	t.Mov(amd64.S64, t1, t0)
	t.RR(amd64.SUB, amd64.S64, t1, r)
}

// bytesToPageEnd puts into dst the number of bytes from the address in r to the end of its page.
func (t *translator) bytesToPageEnd(dst, r amd64.Reg) {
	t.Mov(amd64.S64, dst, r)
	t.RI(amd64.OR, amd64.S64, dst, pageSize-1)
	t.RR(amd64.SUB, amd64.S64, dst, r)
	t.RI(amd64.ADD, amd64.S64, dst, 1)
}
