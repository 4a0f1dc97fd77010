// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/internal/machine/jit/amd64"
	"tandem/internal/machine/tlb"
)

// ExpectBreakpoints makes later traces look up each RIP-relative operand by itself. They would otherwise look up its whole page, which
// always misses if that has a data breakpoint. It reports whether this is a change.
func (c *Cache) ExpectBreakpoints() (changed bool) {
	changed, c.tr.exactGlobals = !c.tr.exactGlobals, true
	return changed
}

// writeWatchedLookup continues writeSlowLookup for a page with a data breakpoint, which is only ever in its second slot, with a mark.
// The thunk returns with a hit if the access overlaps none of Frame.Watched. Otherwise it falls through with ZF clear.
func (t *translator) writeWatchedLookup(store bool) {
	const pushed = 8 // the return address
	missed, array := t.NewLabel(), t.layout.ReadSecond+pushed
	if store {
		array = t.layout.WriteSecond + pushed
	}
	t.Mov(amd64.S64, t1, t0)
	t.RR(amd64.XOR, amd64.S64, t1, t2)
	t.RI(amd64.CMP, amd64.S64, t1, pageSize)
	t.Jcc(amd64.AE, missed)
	t.secondSlot(t.layout.SecondEntries)
	t.Load(amd64.S64, t1, t1entry(array))
	t.RR(amd64.XOR, amd64.S64, t1, t2)
	t.RI(amd64.CMP, amd64.S64, t1, tlb.Watched)
	t.Jcc(amd64.NE, missed)
	t.Load(amd64.S64, t1, at(lastByteAt+pushed))
	for i := range int32(len(Frame{}.Watched)) {
		next := t.NewLabel()
		t.RM(amd64.CMP, amd64.S64, t0, at(watchedAt+16*i+8+pushed))
		t.Jcc(amd64.A, next)
		t.RM(amd64.CMP, amd64.S64, t1, at(watchedAt+16*i+pushed))
		t.Jcc(amd64.AE, missed)
		t.Bind(next)
	}
	t.secondSlot(t.layout.SecondEntries)
	t.Load(amd64.S64, t1, t1entry(array+8))
	t.RR(amd64.CMP, amd64.S64, t0, t0)
	t.Ret()
	t.Bind(missed)
	t.Test(amd64.S64, frame, frame)
}
