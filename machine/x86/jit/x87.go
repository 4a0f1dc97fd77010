// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
	"tandem/machine/x86/x87"
)

// x87 and MMX instructions are copied and run on the host's FPU. Few programs have any, so Go hands over the
// guest's x87 state only when translated code reaches the first one, and takes it back when it continues
// itself. Meanwhile the entry and exit thunks move the state between the FPU and Shared.X87. All x87
// exceptions are masked during that time, so none can be pending.

func init() {
	for _, op := range isa.X87.Ops() {
		if emit.IsCopiedX87(op) {
			specials[op] = special{write: (*translator).x87, needs: vectorsOn, subset: ofX87}
		}
	}
	specials[isa.FNSTENV] = special{write: (*translator).storeEnvironment, needs: vectorsOn, subset: ofEnvironment}
	specials[isa.FLDENV] = special{write: (*translator).loadEnvironment, needs: vectorsOn, subset: ofEnvironment}
	specials[isa.FWAIT] = special{write: (*translator).fwait, needs: vectorsOn}
}

// fwait translates FWAIT, which does nothing once the state is loaded.
func (t *translator) fwait(*isa.Inst) { t.needX87() }

// allX87Masked has the bits of the control word that mask all exceptions.
const allX87Masked = int32(x87.PE<<1 - 1)

// x87 copies an x87 or MMX instruction.
func (t *translator) x87(in *isa.Inst) {
	t.needX87()
	t.copyPlain(in)
}

// storeEnvironment translates FNSTENV, which C's fenv functions use. The host's FPU stores the address of its
// last instruction, which is host code, so those fields are overwritten as the interpreter fills them.
func (t *translator) storeEnvironment(in *isa.Inst) {
	t.needX87()
	t.Lea(amd64.S64, t0, t.operand(in, access{size: environmentSize, store: true}))
	t.inT0 = t0Content{}
	t.FPUDisp32(amd64.FNSTENV, t0, 0)
	for _, unused := range [...]int32{2, 6, 10, 26} {
		t.StoreImm(amd64.S16, amd64.At(t0, unused), -1)
	}
	t.StoreImm(amd64.S64, amd64.At(t0, 12), 0)
	t.StoreImm(amd64.S32, amd64.At(t0, 20), 0)
	t.StoreImm(amd64.S16, amd64.At(t0, 24), 0)
}

// loadEnvironment translates FLDENV. It exits to the interpreter if the environment unmasks an exception.
func (t *translator) loadEnvironment(in *isa.Inst) {
	t.needX87()
	t.clobberFlags()
	t.Lea(amd64.S64, t0, t.operand(in, access{size: environmentSize}))
	t.inT0 = t0Content{}
	t.setControl(amd64.At(t0, 0))
	t.FPUDisp32(amd64.FLDENV, t0, 0)
	t.FPUDisp32(amd64.FLDCW, t1, t.layout.CPU.Shared+emit.ControlAt)
}

// environmentSize is the size in bytes of the x87 environment in memory.
const environmentSize = 28

// needX87 exits if the x87 state is not loaded. Go loads it and resumes here.
func (t *translator) needX87() {
	if t.hasX87 {
		return
	}
	t.beginRestartable()
	t.MI(amd64.CMP, amd64.S64, t.cpuField(t1, t.layout.CPU.Shared+emit.X87LoadedAt), 0)
	t.exitIf(amd64.E, Exit{Reason: core.Barred})
	t.hasX87 = true
}
