// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
)

// A call remembers where its return will go on, by the stack pointer: so a return knows that before it has read the address,
// and has only to compare.

// numReturns is how many calls are remembered.
const numReturns = 256

// expected puts the place of what the stack pointer stands for into t2.
func (t *translator) expected() {
	t.Mov(amd64.S32, t2, guestRSP)
	t.RI(amd64.AND, amd64.S32, t2, (numReturns-1)<<3)
}

// returnAt is there: the guest's address, and behind it that of its translation.
func returnAt(off int32) amd64.Mem {
	return amd64.Mem{Base: frame, Index: t2, Scale: 2, Disp: returnsAt + off}
}

// expect remembers a call behind which an offset of the page comes. The address is in t1, and on top of the stack.
func (t *translator) expect(off uint16) {
	if off >= pageSize || t.straddles(off) {
		return
	}
	t.expected()
	t.Store(amd64.S64, returnAt(0), t1)
	t.LeaRIP(t1, 0) // linked to the trace at the return address
	t.links = append(t.links, link{off, t.Here() - 4})
	t.toCold((*translator).leaves).site = Site{Reason: core.AtOffset, Off: off}
	t.Store(amd64.S64, returnAt(8), t1)
}

// ForgetReturns is called where code no longer is what it was, or where. A return to 0 finds nowhere then.
func (f *Frame) ForgetReturns(nowhere uint64) {
	if !f.Ran {
		return
	}
	f.Ran = false
	for i := range f.returns {
		f.returns[i] = [2]uint64{0, nowhere}
	}
}

// Nowhere is for ForgetReturns: there is no code at 0, and Go is told.
func (c *Cache) Nowhere() uint64 { return uint64(c.base) + uint64(c.tr.thunks.nowhere) }
