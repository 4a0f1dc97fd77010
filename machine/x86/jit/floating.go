// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
	"tandem/machine/x86/x87"
)

// Instructions of the x87 unit, MMX among them, are copied, and work on the host's. Few programs have any, so Go lends the guest's
// unit where the first of them comes by, and has it back when it goes on itself. Meanwhile the thunks that enter and leave move it
// between the host's unit and Shared.Unit. All exceptions are masked then: nobody waits for one.

func init() {
	for _, op := range isa.X87.Ops() {
		if emit.IsCopiedX87(op) {
			systems[op] = system{write: (*translator).floating, who: floats, with: ofX87}
		}
	}
	systems[isa.FNSTENV] = system{write: (*translator).storeEnvironment, who: floats, with: ofEnvironment}
	systems[isa.FLDENV] = system{write: (*translator).loadEnvironment, who: floats, with: ofEnvironment}
	systems[isa.FWAIT] = system{write: (*translator).wait, who: floats}
}

// wait is FWAIT: nothing waits while the unit is lent.
func (t *translator) wait(*isa.Inst) { t.lend() }

// masksAll are the bits of a control word by which no exception interrupts anybody.
const masksAll = int32(x87.PE<<1 - 1)

// floating copies an instruction of the x87 unit.
func (t *translator) floating(in *isa.Inst) {
	t.lend()
	t.plain(in)
}

// storeEnvironment is FNSTENV, by which C's fesetenv() and others look at the unit. The guest's has no address of its last
// instruction, the host's has one of ours.
func (t *translator) storeEnvironment(in *isa.Inst) {
	t.lend()
	t.Lea(amd64.S64, t0, t.operand(in, access{size: environment, store: true}))
	t.held = held{}
	t.FPUDisp32(amd64.FNSTENV, t0, 0)
	for _, unused := range [...]int32{2, 6, 10, 26} {
		t.StoreImm(amd64.S16, amd64.At(t0, unused), -1)
	}
	t.StoreImm(amd64.S64, amd64.At(t0, 12), 0)
	t.StoreImm(amd64.S32, amd64.At(t0, 20), 0)
	t.StoreImm(amd64.S16, amd64.At(t0, 24), 0)
}

// loadEnvironment is FLDENV. It leaves to the interpreter what lets exceptions be taken.
func (t *translator) loadEnvironment(in *isa.Inst) {
	t.lend()
	t.clobber()
	t.Lea(amd64.S64, t0, t.operand(in, access{size: environment}))
	t.held = held{}
	t.setControl(amd64.At(t0, 0))
	t.FPUDisp32(amd64.FLDENV, t0, 0)
	t.FPUDisp32(amd64.FLDCW, t1, t.layout.CPU.Shared+emit.ControlAt)
}

// environment is how long the control word, the status and what goes with them are in memory.
const environment = 28

// lend leaves if Go has the unit, and goes on with it.
func (t *translator) lend() {
	if t.lent {
		return
	}
	t.begin()
	t.MI(amd64.CMP, amd64.S64, t.processor(t1, t.layout.CPU.Shared+emit.X87LoadedAt), 0)
	t.leaveIf(amd64.E, Site{Reason: core.Barred})
	t.lent = true
}
