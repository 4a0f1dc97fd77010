// SPDX-License-Identifier: Apache-2.0

package jit

import "tandem/machine/jit/amd64"

// Large numbers are added and multiplied with chains of carries: the flags of one instruction are the operand of the next.
// To save and restore them around a look-up takes longer than all else, so there it is done with instructions that
// leave flags alone. It takes more of them.

// carries reports whether an instruction from the one at hand on reads flags that a look-up would have to save.
func (t *translator) carries(a access) bool {
	if a.aligned || !t.lost() {
		return false
	}
	for _, f := range t.flow[t.now:len(t.insts)] {
		if f&(readsFlags|writesFlags) != 0 {
			return f&readsFlags != 0
		}
	}
	return false
}

// pageQuietly is pageAround, or if the register is t0 and has the address pageFor, for flags that are the host's.
func (t *translator) pageQuietly(r amd64.Reg, lo, size, found int32, a access) {
	t.add(t0, r, lo)
	t.Pext(amd64.S64, t1, t0, at(entriesAt+8*int32(index(a.store))))
	t.Lea(amd64.S64, t1, amd64.Mem{Base: t1, Index: t1, Scale: 1})
	entry := amd64.Mem{Base: frame, Index: t1, Scale: 8, Disp: t.array(a.store)}
	t.Mov(amd64.S64, t2, amd64.RCX)
	t.Load(amd64.S64, amd64.RCX, entry)
	t.Unary(amd64.NOT, amd64.S64, amd64.RCX)
	t.Lea(amd64.S64, amd64.RCX, amd64.Mem{Base: amd64.RCX, Index: t0, Scale: 1, Disp: size}) // how far the last byte is behind the page's first
	t.Pext(amd64.S64, amd64.RCX, amd64.RCX, at(maskAt))
	t.Jump8(amd64.JRCXZ, amd64.Rel32Len) // past the jump
	t.Jump32(amd64.JMP32, 0)
	missed := t.toCold((*translator).missedQuietly)
	missed.access, missed.size, missed.found, missed.base, missed.lo = a, size, found, r, lo
	t.Mov(amd64.S64, amd64.RCX, t2)
	entry.Disp += 8
	t.take(missed, entry)
}

// missedQuietly is out of line. What goes on in the trace has the flags again, after Go has been asked too.
func (t *translator) missedQuietly(x *aside) {
	t.Mov(amd64.S64, amd64.RCX, t2)
	t.save()
	t.flags.host = false
	before, asked := t.flags, t.NewLabel()
	gone := t.lookAgain(x)
	t.restore()
	t.goBack(x)
	t.Bind(gone)
	t.JmpShort(asked)
	x.back, t.resume, t.flags = int32(t.resume), t.Here(), before
	t.restore()
	t.goBack(x)
	t.Bind(asked)
	t.flags = before
	t.notFound(x)
}
