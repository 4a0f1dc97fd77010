// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/internal/machine/jit/amd64"
	"tandem/internal/machine/x86/emit"
	"tandem/internal/machine/x86/isa"
)

// RIP-relative data has the same distance from the code in every process, so the translator knows which
// accesses share a page. A trace looks up each such page only once. Floating-point code has its constants
// there, and a shared library its global offset table.

// global is a page of RIP-relative data that the trace has looked up.
type global struct {
	page  int32 // its offset from the page of code
	store bool  // it was looked up for stores
}

// maxGlobals is how many pages a trace remembers.
const maxGlobals = 4

// global returns the host operand for a RIP-relative access that lies within one page. It clobbers t1.
func (t *translator) global(in *isa.Inst, a access) (m amd64.Mem, ok bool) {
	disp := int64(in.Disp) + int64(next(in))
	from, off := int32(disp&^(pageSize-1)), int32(disp&(pageSize-1))
	if t.exactGlobals || !isBasePlusDisp(in) || !emit.IsNear(disp) || off+int32(a.size) > pageSize || a.aligned && off&(int32(a.size)-1) != 0 {
		return m, false
	}
	for i, g := range t.globals[:t.numGlobals] {
		if g.page == from && (g.store || !a.store) {
			if want := (t0Content{address: true, store: g.store, base: codeBase, off: from}); t.inT0 != want {
				t.Load(amd64.S64, t0, globalAt(i))
				t.inT0 = want
			}
			return amd64.At(t0, off), true
		}
	}
	if t.inCarryChain(a) {
		return m, false
	}
	t.clobberFlags()
	t.setResumePoint()
	t.codeAddress(t0, from)
	t.firstSlot(t0, a.store, 0)
	t.RM(amd64.CMP, amd64.S64, t0, t1entry(t.tlbArray(a.store)))
	missed := t.coldStubIf(amd64.NE, (*translator).missedGlobal)
	missed.access, missed.size, missed.base = a, 1, t0
	t.RM(amd64.ADD, amd64.S64, t0, t1entry(t.tlbArray(a.store)+8))
	missed.back = int32(t.Here())
	if t.numGlobals < maxGlobals && t.usesGlobal(from) {
		t.Store(amd64.S64, globalAt(t.numGlobals), t0)
		t.globals[t.numGlobals] = global{from, a.store}
		t.numGlobals++
	}
	t.inT0 = t0Content{address: true, store: a.store, base: codeBase, off: from}
	return amd64.At(t0, off), true
}

// forgetGlobals is for a trace that enters another page of code, from which the distances differ.
func (t *translator) forgetGlobals() {
	if t.numGlobals = 0; t.inT0.base == codeBase {
		t.inT0 = t0Content{}
	}
}

// missedGlobal is the stub for a page that is not in its first TLB slot.
func (t *translator) missedGlobal(x *stub) {
	gone := t.callSlowLookup(x)
	t.returnToTrace(x)
	t.Bind(gone)
	t.exitOnMiss(x)
}

// usesGlobal reports whether a later instruction or iteration accesses a page.
func (t *translator) usesGlobal(from int32) bool {
	for i := t.current + 1; i < len(t.insts); i++ {
		if in := &t.insts[i]; in.Base == isa.RIP && in.Flags&isa.Mem != 0 && (in.Disp+int32(next(in)))&^(pageSize-1) == from {
			return true
		}
	}
	return t.looping
}

func globalAt(i int) amd64.Mem { return at(globalsAt + 8*int32(i)) }
