// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// The host's exceptions of floating point are masked: only the guest may take one. Few programs want any, as those of Lisp and Pascal do.
// Theirs have translations of their own, where each instruction that may raise one is tried: if it has raised what the guest
// wants to hear of, its result is taken back, and the interpreter executes it. Kernels have only such.

// tries reports whether an instruction that may raise an exception can be tried: its result must be in one register, of which the
// Frame has room for a copy.
func (t *translator) tries(in *isa.Inst) bool {
	return t.AVX512At == 0 && !emit.UsesMMX(in) && !in.Writes() && in.Op != isa.VCVTPS2PH && in.Op != isa.WIDE
}

// arithmetic copies an instruction that may raise an exception.
func (t *translator) arithmetic(in *isa.Inst) {
	if t.trapping {
		t.attempt(in)
		if t.kinds[in.Pattern].effects.Writes == 0 {
			return
		}
	}
	t.plain(in) // once more, for the flags, where it has been tried
}

// attempt executes an instruction, and leaves as if it hadn't if an exception is to be taken.
func (t *translator) attempt(in *isa.Inst) {
	k := &t.kinds[in.Pattern]
	if k.memory != 0 {
		t.reach(in, access{size: in.Width, aligned: k.aligned})
	}
	t.clobber()
	if k.General.Reg {
		t.Store(amd64.S64, at(spilledAt), t.read(in.Reg, t1))
	} else {
		t.StoreY(at(spilledAt), amd64.Xmm(in.Reg))
	}
	t.StMXCSR(at(wasAt))
	t.operation(in)
	t.StMXCSR(at(isAt))
	t.Load(amd64.S32, t1, at(isAt))
	t.RM(amd64.AND, amd64.S32, t1, at(openAt))
	t.coldIf(amd64.NE, (*translator).takeBack)
}

// takeBack is out of line: an exception is to be taken.
func (t *translator) takeBack(*aside) {
	in := &t.insts[t.now]
	if t.kinds[in.Pattern].General.Reg {
		t.Load(amd64.S64, t1, at(spilledAt))
		t.set(in.Reg, amd64.S64, t1)
	} else {
		t.LoadY(amd64.Xmm(in.Reg), at(spilledAt))
	}
	t.LdMXCSR(at(wasAt))
	t.leaveNow(t.before(Site{Reason: core.Interpret}))
}

// areMasked leaves if an exception may be taken: then the host's MXCSR is not the guest's.
func (t *translator) areMasked() {
	if t.trapping {
		t.MI(amd64.CMP, amd64.S32, at(openAt), 0)
		t.toInterpreter(amd64.NE)
	}
}

// SetMXCSR prepares translated code for the guest's, MXCSR is what it has become.
func (f *Frame) SetMXCSR(guest uint32) {
	f.open = Unmasked(guest)
	f.mxcsr = guest | f.open<<7
}

func (f *Frame) MXCSR() uint32 { return f.mxcsr &^ (f.open << 7) }

// Unmasked are the exceptions that a MXCSR lets be taken.
func Unmasked(mxcsr uint32) uint32 { return ^mxcsr >> 7 & 0x3f }
