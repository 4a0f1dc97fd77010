// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// branch is a conditional jump. The way that the trace doesn't take is out of line.
func (t *translator) branch(in *isa.Inst) {
	t.restoreFor(in.Op.Effects().Reads)
	cond, other := amd64.Cond(in.Op.Condition()), (*translator).jumps
	if t.taken[t.now] {
		cond, other = cond.Not(), (*translator).goesOn
	}
	t.asideIf(cond, other)
}

// goesOn is out of line: a conditional jump that is not taken.
func (t *translator) goesOn(*aside) { t.goTo(next(&t.insts[t.now])) }

// branchCX jumps if RCX, or ECX, is 0. It has no long form, and neither reads nor changes flags.
func (t *translator) branchCX(in *isa.Inst) {
	if in.Addr == 4 {
		t.Addr32()
	}
	t.Jump8(amd64.JRCXZ, amd64.Rel8Len) // to the jump that leads out of line
	t.Jump8(amd64.JMP8, amd64.Rel32Len) // past that jump
	t.Jump32(amd64.JMP32, 0)
	t.toAside((*translator).jumps)
}

// jumps is out of line: a conditional jump that is taken.
func (t *translator) jumps(*aside) {
	in := &t.insts[t.now]
	if to, near := target(in); near {
		t.goTo(to)
		return
	}
	t.save()
	t.cross(t.bridge(relative(in), t.interpreted()))
}

// relative is where a direct jump goes, seen from the beginning of the page.
func relative(in *isa.Inst) int32 { return int32(next(in)) + int32(in.Imm) }

// fromPage puts the address at an offset of the page, or beside it, into t0.
func (t *translator) fromPage(off int32) {
	t.held = held{}
	t.Load(amd64.S64, t0, at(pageAt))
	t.Lea(sizes[t.word], t0, amd64.At(t0, off))
}

// absolute puts the address that an indirect jump names into t0.
func (t *translator) absolute(in *isa.Inst) {
	if in.Flags&isa.Mem == 0 {
		t.Mov(amd64.S64, t0, t.read(in.RM, t0))
		return
	}
	t.Load(sizes[t.word], t0, t.operand(in, access{size: uint8(t.word)}))
	t.held = held{}
}

// lookup finds the code of the address in t0: its entry of the jump cache is at t1 then. It leaves
// before anything has changed if there is none.
func (t *translator) lookup() { t.look(t.interpreted()) }

// interpreted is the site of a jump that the interpreter has where it leads to no translation.
func (t *translator) interpreted() Site { return t.before(Site{Reason: core.Interpret}) }

func (t *translator) look(missed Site) {
	missed.Jump = true
	t.firstJump()
	t.RM(amd64.CMP, amd64.S64, t0, t.jumpEntry(0))
	x := t.asideIf(amd64.NE, (*translator).elsewhere)
	x.site, x.back = missed, int32(t.Here())
}

// firstJump puts into t1 where the jump cache has the address in t0 first.
func (t *translator) firstJump() {
	t.Rorx(amd64.S64, t1, t0, pageShift) // what comes round is cut off
	t.RR(amd64.XOR, amd64.S32, t1, t0)
	t.RI(amd64.AND, amd64.S32, t1, (t.layout.JumpEntries-1)<<3)
}

// elsewhere is out of line: an address that is not at its first place in the jump cache.
func (t *translator) elsewhere(x *aside) {
	t.save()
	t.callThunk(t.thunks.elsewhere)
	t.Jump8(amd64.JMP8, resumingLen)
	t.write(x.site, 0)
	t.goBack(x)
}

// writeElsewhere writes the thunk that looks at the other places of an address in the jump cache, or leaves.
func (t *translator) writeElsewhere(leave int) {
	const pushed = 8 // the return address
	found := t.NewLabel()
	t.thunks.elsewhere = len(t.Code)
	for way := int32(1); way < JumpWays; way++ {
		t.RI(amd64.XOR, amd64.S32, t1, 8*(way^(way-1)))
		t.RM(amd64.CMP, amd64.S64, t0, t.jumpEntry(pushed))
		t.Jcc(amd64.E, found)
	}
	t.Jump32(amd64.JMP32, 0)
	t.pointTo(len(t.Code)-4, leave)
	t.Bind(found)
	t.Ret()
}

func (t *translator) jumpEntry(off int32) amd64.Mem {
	return amd64.Mem{Base: frame, Index: t1, Scale: 2, Disp: t.layout.Jumps + off}
}

// jumpThere goes to what lookup has found, after the instruction at hand.
func (t *translator) jumpThere() {
	t.RI(amd64.AND, amd64.S64, t0, -pageSize)
	t.Store(amd64.S64, at(pageAt), t0)
	t.giveBack()
	t.JmpM(t.jumpEntry(8))
}

// giveBack adds the steps that the trace does not execute behind the instruction at hand.
func (t *translator) giveBack() {
	if n := t.left(1); n > 0 {
		t.Lea(amd64.S64, steps, amd64.At(steps, int32(n)))
	}
}

// jump is a direct or an indirect one. A trace follows those within the page.
func (t *translator) jump(in *isa.Inst) {
	if _, near := target(in); near {
		return
	}
	t.save()
	t.clobber()
	if in.ModRM == 0 {
		t.cross(t.bridge(relative(in), t.interpreted()))
		return
	}
	t.again()
	t.absolute(in)
	t.lookup()
	t.jumpThere()
}

// again is where the trace goes on once the jump cache has a target: nothing is held there.
func (t *translator) again() { t.resume, t.held = t.Here(), held{} }

// call looks for its target first: it must not push if that is no address.
func (t *translator) call(in *isa.Inst) {
	t.save()
	t.clobber()
	t.again()
	to, near := target(in)
	bridge := -1
	switch {
	case near:
	case in.ModRM == 0:
		bridge = t.bridge(relative(in), t.interpreted())
	default:
		t.absolute(in)
		t.lookup()
		t.Load(amd64.S64, t1, t.jumpEntry(8))
		t.Store(amd64.S64, at(spillAt), t1)
		t.RI(amd64.AND, amd64.S64, t0, -pageSize)
		t.Store(amd64.S64, at(spillAt+8), t0)
	}
	m := t.based(isa.RSP, -t.word, access{size: uint8(t.word), store: true})
	t.Load(amd64.S64, t1, at(pageAt))
	t.Lea(sizes[t.word], t1, amd64.At(t1, int32(next(in))))
	t.Store(sizes[t.word], m, t1)
	t.Lea(sizes[t.word], guestRSP, amd64.At(guestRSP, -t.word))
	t.expect(next(in))
	switch {
	case near:
		t.goTo(to)
		return
	case bridge >= 0:
		t.landing(relative(in))
		t.cross(bridge)
		return
	}
	t.Load(amd64.S64, t0, at(spillAt+8))
	t.Store(amd64.S64, at(pageAt), t0)
	t.giveBack()
	t.JmpM(at(spillAt))
}

// ret returns to where the call has said.
func (t *translator) ret(in *isa.Inst) {
	t.save()
	t.clobber()
	t.popReturn()
	t.expected()
	t.RM(amd64.CMP, amd64.S64, t0, returnAt(0))
	t.coldIf(amd64.NE, (*translator).returnElsewhere)
	t.dropReturn(in)
	t.RI(amd64.AND, amd64.S64, t0, -pageSize)
	t.Store(amd64.S64, at(pageAt), t0)
	t.JmpM(returnAt(8))
}

// returnElsewhere is out of line: no call expects that.
func (t *translator) returnElsewhere(*aside) {
	t.windows = [2][numBases]window{}
	t.popReturn()
	t.lookup()
	t.dropReturn(&t.insts[t.now])
	t.jumpThere()
}

// popReturn puts the address on top of the stack into t0, and dropReturn drops it, with arguments where the instruction says so.
func (t *translator) popReturn() {
	t.again()
	t.Load(sizes[t.word], t0, t.based(isa.RSP, 0, access{size: uint8(t.word)}))
}

func (t *translator) dropReturn(in *isa.Inst) {
	t.Lea(sizes[t.word], guestRSP, amd64.At(guestRSP, t.word+int32(in.Imm&0xffff)))
}
