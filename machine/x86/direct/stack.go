// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// PUSH and POP in a row move the stack pointer once.

func (t *translator) push(in *inst) {
	memory := in.Flags&isa.Mem != 0
	if memory || in.RM == isa.RSP || t.moved < -96 {
		t.settleStack()
	}
	t.mark(access, in.off)
	switch {
	case memory:
		m := t.operand(in)
		t.Load(amd64.S64, t.clobber(t1), t.prefixed(m))
		t.Store(amd64.S64, t.prefixed(t.onTop(-8)), t1)
	case in.form.Fields[1].Reads:
		r := t.read(in.RM)
		t.Store(amd64.S64, t.prefixed(t.onTop(-8)), r)
	default:
		t.StoreImm(amd64.S64, t.prefixed(t.onTop(-8)), int32(in.Imm))
	}
	t.moved -= 8
	t.step()
}

func (t *translator) pop(in *inst) {
	if t.moved > 96 {
		t.settleStack()
	}
	t.mark(access, in.off)
	r := t.result(in.RM)
	t.Load(amd64.S64, r, t.prefixed(t.onTop(0)))
	t.write(in.RM, r)
	t.passed(1<<in.RM, 0)
	t.moved += 8
	t.step()
}

// leaveFrame is LEAVE: RSP := RBP, and pop RBP.
func (t *translator) leaveFrame(in *inst) {
	t.reseat(0)
	t.mark(access, in.off)
	m := t.based(isa.RBP, 0)
	t.Load(amd64.S64, t.clobber(t1), m.Mem)
	t.Lea(amd64.S64, guestRSP, amd64.At(amd64.RBP, 8))
	t.write(isa.RBP, t1)
}
