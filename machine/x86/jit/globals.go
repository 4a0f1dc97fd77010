// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// Data that is seen from RIP is as far from the code in every process, and it is known which of it lies in one page. A trace looks for
// each such page once: code that computes with floating point has its constants there, and a library the addresses of others.

// global is a page of them that was found.
type global struct {
	from  int32 // the page of code
	store bool  // it may be stored to
}

// maxGlobals is how many pages a trace remembers.
const maxGlobals = 4

// global returns the host's operand for one that is in a single page. It takes t1.
func (t *translator) global(in *isa.Inst, a access) (m amd64.Mem, ok bool) {
	disp := int64(in.Disp) + int64(next(in))
	from, off := int32(disp&^(pageSize-1)), int32(disp&(pageSize-1))
	if !isPlain(in) || !emit.IsNear(disp) || off+int32(a.size) > pageSize || a.aligned && off&(int32(a.size)-1) != 0 {
		return m, false
	}
	for i, g := range t.globals[:t.numGlobals] {
		if g.from == from && (g.store || !a.store) {
			if want := (held{address: true, store: g.store, base: fromCode, off: from}); t.held != want {
				t.Load(amd64.S64, t0, globalAt(i))
				t.held = want
			}
			return amd64.At(t0, off), true
		}
	}
	if t.carries(a) {
		return m, false
	}
	t.clobber()
	t.again()
	t.Load(amd64.S64, t0, at(pageAt))
	t.add(t0, t0, from)
	t.place(t0, a.store, 0)
	t.RM(amd64.CMP, amd64.S64, t0, t1entry(t.array(a.store)))
	missed := t.coldIf(amd64.NE, (*translator).missedGlobal)
	missed.access, missed.size, missed.base = a, 1, t0
	t.RM(amd64.ADD, amd64.S64, t0, t1entry(t.array(a.store)+8))
	missed.back = int32(t.Here())
	if t.numGlobals < maxGlobals && t.usesGlobal(from) {
		t.Store(amd64.S64, globalAt(t.numGlobals), t0)
		t.globals[t.numGlobals] = global{from, a.store}
		t.numGlobals++
	}
	t.held = held{address: true, store: a.store, base: fromCode, off: from}
	return amd64.At(t0, off), true
}

// missedGlobal is out of line: the page is not at its first place in the TLB.
func (t *translator) missedGlobal(x *aside) {
	gone := t.lookAgain(x)
	t.goBack(x)
	t.Bind(gone)
	t.notFound(x)
}

// usesGlobal reports whether more instructions, or more rounds, access a page.
func (t *translator) usesGlobal(from int32) bool {
	for i := t.now + 1; i < len(t.insts); i++ {
		if in := &t.insts[i]; in.Base == isa.RIP && in.Flags&isa.Mem != 0 && (in.Disp+int32(next(in)))&^(pageSize-1) == from {
			return true
		}
	}
	return t.looping
}

func globalAt(i int) amd64.Mem { return at(globalsAt + 8*int32(i)) }
