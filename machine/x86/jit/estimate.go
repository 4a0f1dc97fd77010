// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// Hosts differ in their estimates of 1/x and 1/√x. The guest gets the exact values, rounded to 12 bits: see
// package vector.

func init() {
	for _, op := range isa.Estimate.Ops() {
		specials[op] = special{write: (*translator).estimate, needs: vectorsOn, subset: estimated}
	}
}

// estimate computes the elements one by one. It exits to the interpreter if an element is very large, very
// small, a NaN, or negative under a root.
func (t *translator) estimate(in *isa.Inst) {
	const result, operand, was, temp = savedVectorsAt, savedVectorsAt + 32, savedVectorsAt + 64, 0
	root, alone := in.Op == isa.RSQRTPS || in.Op == isa.RSQRTSS, in.Op == isa.RSQRTSS || in.Op == isa.RCPSS
	length, vex := int32(16), in.Flags&isa.VEX != 0
	switch {
	case alone:
		length = 4
	case in.Flags&isa.Long != 0:
		length = 32
	}
	t.beginRestartable()
	if in.Flags&isa.Mem != 0 {
		t.resolveMemory(in, access{size: in.Width, aligned: emit.NeedsAlignment(in)})
		for i := int32(0); i < length; i += 4 {
			m := t.mem
			m.Disp += i
			t.Load(amd64.S32, t1, m)
			t.Store(amd64.S32, at(operand+i), t1)
		}
	} else {
		t.StoreY(at(operand), amd64.Xmm(in.RM))
	}
	for i := int32(0); i < length; i += 4 {
		t.exitUnlessNormal(at(operand+i), root)
	}
	rest := in.Reg // supplies the elements that are not computed
	if vex && alone {
		rest = in.V
	}
	t.StoreY(at(result), amd64.Xmm(rest))
	t.StoreY(at(was), amd64.Xmm(temp))
	t.StMXCSR(at(mxcsrBeforeAt))
	t.LdMXCSR(at(goMXCSRAt))
	for i := int32(0); i < length; i += 4 {
		t.reciprocal(temp, at(operand+i), root)
		t.MovRX(amd64.S32, t1, temp)
		t.RI(amd64.ADD, amd64.S32, t1, 1<<11)
		t.RI(amd64.AND, amd64.S32, t1, -1<<12)
		t.Store(amd64.S32, at(result+i), t1)
	}
	for i := max(length, 16); vex && i < 32; i += 8 {
		t.StoreImm(amd64.S64, at(result+i), 0)
	}
	t.LdMXCSR(at(mxcsrBeforeAt))
	t.LoadY(amd64.Xmm(temp), at(was))
	t.LoadY(amd64.Xmm(in.Reg), at(result))
}

// exitUnlessNormal exits to the interpreter if x is a number that estimate does not handle.
func (t *translator) exitUnlessNormal(x amd64.Mem, root bool) {
	t.Load(amd64.S32, t1, x)
	t.ShiftI(amd64.SHR, amd64.S32, t1, 23)
	if !root {
		t.RI(amd64.AND, amd64.S32, t1, 255)
	}
	t.RI(amd64.SUB, amd64.S32, t1, 2)
	t.RI(amd64.CMP, amd64.S32, t1, 250)
	t.interpretIf(amd64.A)
}

// reciprocal computes 1/x, or 1/√x if root is set.
func (t *translator) reciprocal(to amd64.Xmm, x amd64.Mem, root bool) {
	if !root {
		t.MovImm(t1, 0x3f80_0000) // 1
		t.MovXR(amd64.S32, to, t1)
		t.XXM(amd64.DIVSS, to, to, x)
		return
	}
	t.LoadX(amd64.S32, to, x)
	t.XX(amd64.CVTSS2SD, to, to)
	t.XX(amd64.SQRTSD, to, to)
	t.StoreX(amd64.S64, at(scratchAt), to)
	t.MovImm(t1, 0x3ff0_0000_0000_0000) // 1
	t.MovXR(amd64.S64, to, t1)
	t.XXM(amd64.DIVSD, to, to, at(scratchAt))
	t.XX(amd64.CVTSD2SS, to, to)
}
