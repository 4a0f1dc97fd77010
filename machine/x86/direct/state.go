// SPDX-License-Identifier: Apache-2.0

package direct

import "tandem/machine/jit/amd64"

// state is how the host's registers differ from the guest's at a place in the code.
type state struct {
	undefined undefined // of the flags; none are at a label
	seating   uint16
	owed      int16 // steps that are executed and not counted
	since     uint8 // steps since the last check, at most
	moved     int8  // what is yet to be added to the stack pointer; nothing at a jump
}

// anyTime in state.since is for code that begins with a check, and for jumps that need such code.
const anyTime = 255

// plain is the state of calls, and of jumps that look for their code.
var plain = state{since: anyTime}

// fits reports whether code for another state serves this one.
func (s state) fits(other state) bool {
	s.since = max(s.since, other.since)
	return s == other
}

// step counts an instruction.
func (s *state) step() {
	s.owed++
	s.since++
}

// adapt comes to the state of a label, but for the check that this may take.
func (t *translator) adapt(to state) {
	t.settleStack()
	t.define()
	t.reseat(to.seating)
	t.owe(to.owed)
}

// owe counts all steps but so many.
func (t *translator) owe(n int16) {
	if t.owed != n {
		t.Lea(amd64.S64, steps, amd64.At(steps, int32(n-t.owed)))
		t.owed = n
	}
}

func (t *translator) settleStack() {
	if t.moved != 0 {
		t.Lea(amd64.S64, guestRSP, amd64.At(guestRSP, int32(t.moved)))
		t.moved = 0
	}
}

// check leaves, before the instruction at an offset, if fewer than Margin steps are left. It returns where jumps may enter it.
func (t *translator) check(off int32) int32 {
	t.owe(0)
	t.Jump8(amd64.JMP8, amd64.Rel32Len) // JRCXZ does not reach far
	out := t.leave(stopped, off).at
	t.checkFor(out)
	return out + amd64.Rel32Len
}

// checkFor is check where nothing is owed, and the site is written.
func (t *translator) checkFor(out int32) {
	t.Shrx(amd64.S64, t.clobber(t0), steps, frame)
	t.jumpShort(amd64.JRCXZ, out)
	t.since = 0
}
