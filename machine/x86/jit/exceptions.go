// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// Floating-point exceptions are always masked on the host. A few guest programs unmask some, as the runtimes
// of Lisp and Pascal do. They get translations of their own, in which each instruction that may raise an
// exception runs speculatively. If it raised an unmasked one, its result is rolled back and the interpreter
// executes it. Kernel code is always translated this way.

// canRollBack reports whether an instruction can run speculatively. Its result must be in one register that
// the Frame has room to save.
func (t *translator) canRollBack(in *isa.Inst) bool {
	return t.AVX512At == 0 && !emit.UsesMMX(in) && !in.Writes() && in.Op != isa.VCVTPS2PH && in.Op != isa.WIDE
}

// floatArithmetic translates an instruction that may raise a floating-point exception.
func (t *translator) floatArithmetic(in *isa.Inst) {
	if t.trapping {
		t.speculate(in)
		if t.kinds[in.Pattern].effects.Writes == 0 {
			return
		}
	}
	t.copyPlain(in) // after speculate, this runs a comparison again for its flags
}

// speculate executes an instruction, and exits as if it had not if it raised an unmasked exception.
func (t *translator) speculate(in *isa.Inst) {
	k := &t.kinds[in.Pattern]
	if k.memory != 0 {
		t.resolveMemory(in, access{size: in.Width, aligned: k.aligned})
	}
	t.clobberFlags()
	if k.General.Reg {
		t.Store(amd64.S64, at(savedVectorsAt), t.readRegister(in.Reg, t1))
	} else {
		t.StoreY(at(savedVectorsAt), amd64.Xmm(in.Reg))
	}
	t.StMXCSR(at(mxcsrBeforeAt))
	t.writeOperation(in)
	t.StMXCSR(at(mxcsrAfterAt))
	t.Load(amd64.S32, t1, at(mxcsrAfterAt))
	t.RM(amd64.AND, amd64.S32, t1, at(unmaskedAt))
	t.coldStubIf(amd64.NE, (*translator).rollBack)
}

// rollBack is the stub of speculate. It restores the destination and MXCSR.
func (t *translator) rollBack(*stub) {
	in := &t.insts[t.current]
	if t.kinds[in.Pattern].General.Reg {
		t.Load(amd64.S64, t1, at(savedVectorsAt))
		t.setRegister(in.Reg, amd64.S64, t1)
	} else {
		t.LoadY(amd64.Xmm(in.Reg), at(savedVectorsAt))
	}
	t.LdMXCSR(at(mxcsrBeforeAt))
	t.exitNow(t.exitBefore(Exit{Reason: core.Interpret}))
}

// exitIfUnmasked exits to the interpreter if the guest has unmasked an exception, because the host's MXCSR
// then differs from the guest's.
func (t *translator) exitIfUnmasked() {
	if t.trapping {
		t.MI(amd64.CMP, amd64.S32, at(unmaskedAt), 0)
		t.interpretIf(amd64.NE)
	}
}

// SetMXCSR gives translated code the guest's MXCSR, and MXCSR returns the guest's value afterwards.
func (f *Frame) SetMXCSR(guest uint32) {
	f.unmasked = Unmasked(guest)
	f.mxcsr = guest | f.unmasked<<7
}

func (f *Frame) MXCSR() uint32 { return f.mxcsr &^ (f.unmasked << 7) }

// Unmasked returns the exceptions that a value of MXCSR leaves unmasked.
func Unmasked(mxcsr uint32) uint32 { return ^mxcsr >> 7 & 0x3f }
