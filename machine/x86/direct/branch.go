// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// A call is one of the host too, so that this knows where it returns. Beside the host's address it pushes the guest's, which the
// return compares with what the guest's stack has.
//
// Other jumps whose target only the guest knows go to whatever the lookups have first for it. That code asks whether it is meant, or has
// the thunk search go on.

const (
	maxCalls = 4096 // then all are forgotten
	deepest  = 8    // of them, that a return looks at

	returned = 47 // state.since behind a call
)

// branch is a conditional jump.
func (t *translator) branch(in *inst) {
	t.settleStack()
	t.aim(in.target(), 1)
	if in.Op == isa.JCXZ {
		t.readTo(t0, isa.RCX)
		t.Jump8(amd64.JRCXZ, amd64.Rel8Len)
		t.Jump8(amd64.JMP8, amd64.Rel32Len)
		t.jumpTo(amd64.JMP32, 0)
	} else {
		t.Jcc32(amd64.Cond(in.Op.Condition()), 0)
	}
	t.step()
	t.link(linked, in.target(), in.off)
	if to := t.ahead(in.target()); to != nil {
		if !to.awaited {
			to.awaited, to.state = true, state{seating: t.seating, owed: t.owed}
		}
		to.state.since = max(to.state.since, t.since)
	}
}

// ahead returns the instruction at an offset if it is yet to be written.
func (t *translator) ahead(off int32) *inst {
	if to := t.instAt(off); to != nil && int(t.places[off]) > t.now {
		return to
	}
	return nil
}

// aim counts steps so that a jump, after so many more, owes what its label does.
func (t *translator) aim(off int32, more int16) {
	switch to := t.ahead(off); {
	case to == nil:
		if _, l := t.find(off); l != nil {
			t.owe(l.owed - more)
		}
	case to.loop != 0:
		t.owe(-more)
	case to.awaited:
		t.owe(to.state.owed - more)
	}
}

// goTo ends a run with a jump.
func (t *translator) goTo(off int32) {
	to := state{seating: t.seating, owed: t.owed, since: anyTime}
	if _, l := t.find(off); l != nil {
		to = l.state
	}
	t.checked(off, to.since, to.seating, func() {
		t.adapt(to)
		t.jumpTo(amd64.JMP32, 0)
		t.link(linked, off, 0)
	})
}

// checked writes the short end of a run, in a seating, with a check before it if the last one was more than so many steps ago.
func (t *translator) checked(off int32, most uint8, seating uint16, end func()) {
	if t.since <= most {
		t.reseat(seating)
		end()
		return
	}
	t.adapt(state{seating: seating})
	t.Shrx(amd64.S64, t0, steps, frame)
	short, before := t.skip(amd64.JRCXZ), t.state
	t.since = 0
	end()
	t.land(short)
	t.state = before
	t.leave(stopped, off)
}

// jump looks for its code. A run follows direct ones.
func (t *translator) jump(in *inst) {
	if in.isJump() {
		t.step()
		return
	}
	t.adapt(state{owed: -1})
	t.mark(access, in.off)
	t.loadTarget(in)
	t.JmpNoBase(t.firstIndex())
}

// loadTarget puts into t1 where an instruction leads. It faults if that is no address of a program.
func (t *translator) loadTarget(in *inst) {
	if in.Flags&isa.Mem != 0 {
		t.Load(amd64.S64, t1, t.prefixed(t.operand(in)))
	} else {
		t.readTo(t1, in.RM)
	}
	t.distance(t0, t1)
}

// firstIndex returns where that is. It takes t0.
func (t *translator) firstIndex() amd64.Mem {
	t.Rorx(amd64.S32, t0, t1, 4)
	t.Lea(amd64.S32, t0, sum(t0, t1, 0))
	t.MovZX(amd64.S16, t0, t0)
	return amd64.Mem{Index: t0, Scale: 8, Disp: int32(addressOf(&t.cache.lookups.first))}
}

func (t *translator) call(in *inst) {
	t.adapt(state{owed: -1})
	t.mark(access, in.off)
	if in.ModRM != 0 {
		t.loadTarget(in)
	}
	t.Load(amd64.S64, t0, t.ofPage(vaAt))
	t.Lea(amd64.S64, t0, amd64.At(t0, in.next()))
	t.Push(t0) // if that has room, so has the call
	t.Store(amd64.S64, t.prefixed(t.onTop(-8)), t0)
	t.Lea(amd64.S64, guestRSP, amd64.At(guestRSP, -8))
	if t.state = plain; in.ModRM != 0 {
		t.CallNoBase(t.firstIndex())
	} else {
		t.jumpTo(amd64.CALL32, 0)
		t.link(linked, in.target(), 0)
	}
	t.since = returned
	t.forget()
}

func (t *translator) ret(in *inst) {
	t.define()
	t.checked(in.off, returned-1, 0, func() {
		t.owe(-1)
		t.mark(access, in.off)
		t.Load(amd64.S64, t1, t.prefixed(t.onTop(0)))
		dropped := 8 + int32(in.Imm)
		t.Lea(amd64.S64, guestRSP, amd64.At(guestRSP, int32(t.moved)+dropped))
		t.Load(amd64.S64, t0, amd64.At(amd64.RSP, 8))
		t.Unary(amd64.NOT, amd64.S64, t0)
		t.moved = int8(-dropped)
		t.ifZero(sum(t0, t1, 1), func() { t.RetImm(8) }, func() {
			t.mark(interpreted, in.off)
			t.jumpTo(amd64.CALL32, t.cache.thunks.unexpected)
		})
	})
}
