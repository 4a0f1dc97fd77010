// SPDX-License-Identifier: Apache-2.0

package direct

import "tandem/machine/jit/amd64"

// Go lends the x87 unit as it does to package jit. The control word is in the frame too: many programs read it and want no more.

// lend leaves if Go has the unit, and goes on behind that with it.
func (t *translator) lend(in *inst) {
	if t.lent {
		return
	}
	t.settleStack()
	t.Load(amd64.S64, t0, at(unlentAt))
	t.leaveUnlessZero(unlent, in.off)
	t.forget()
	t.lent = true
}

func (t *translator) storeControl(in *inst) {
	m := t.sparing(t.reach(in))
	t.Load(amd64.S32, t.clobber(t0), at(controlAt))
	t.Store(amd64.S16, t.prefixed(m), t0)
}

// loadControl leaves to the interpreter all that changes more than precision and rounding.
func (t *translator) loadControl(in *inst) {
	const others = 0x7f // the bits below and above those, with all exceptions masked
	t.lend(in)
	t.LoadZX(amd64.S16, t0, t.prefixed(t.reach(in)))
	t.Store(amd64.S32, at(spillAt), t.clobber(t0))
	t.Lea(amd64.S32, t0, amd64.At(t0, -others))
	t.Rorx(amd64.S32, t0, t0, 8)
	t.leaveUnlessBelow(4, in.off)
	t.Load(amd64.S32, t0, at(spillAt))
	t.Store(amd64.S32, at(controlAt), t0)
	t.FPU(amd64.FLDCW, at(controlAt))
}
