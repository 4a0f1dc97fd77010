// SPDX-License-Identifier: Apache-2.0

package direct

import "tandem/machine/jit/amd64"

// thunks are the places of what all runs share.
type thunks struct {
	enter, leave int32
	search       int32 // for the code of t1, which the lookups don't have first
	unexpected   int32 // a return to t1, which the last call has not pushed
	bottom       int32 // a return to 0 where there is no call
	end          int32
}

// faulted is where the host leads faults to.
const faulted = 0

func (t *translator) writeThunks() {
	k := &t.cache.thunks
	t.writeFaulted()
	k.leave = t.here()
	t.PopM(at(0))
	t.saveFlags()
	t.MI(amd64.SUB, amd64.S64, at(0), amd64.Rel32Len)
	t.restoreFlags()
	t.jumpTo(amd64.JMP32, faulted)
	k.enter = t.here()
	t.writeEnter()
	k.search = t.here()
	t.writeSearch()
	k.unexpected = t.here()
	t.writeUnexpected()
	k.bottom = t.here()
	t.Lea(amd64.S64, amd64.RSP, at(bottomAt))
	t.JmpNoBase(t.firstIndex())
	k.end = t.here()
}

func hostRegister(r amd64.Reg) amd64.Mem { return at(hostAt + 8*int32(r)) }

// writeFaulted stores all registers, and returns to Go.
func (t *translator) writeFaulted() {
	for r := range amd64.Reg(16) {
		t.Store(amd64.S64, hostRegister(r), r)
	}
	t.FlagsToAX()
	t.Store(amd64.S64, at(flagsAt), amd64.RAX)
	t.Load(amd64.S64, amd64.RBP, at(sharedAt))
	t.StoreX87(amd64.At(amd64.RBP, 0))
	t.StMXCSR(at(mxcsrAt))
	t.LdMXCSR(at(goMXCSRAt))
	t.Load(amd64.S64, amd64.RBP, at(vectorsAt))
	t.StoreVectors(amd64.RBP)
	t.Load(amd64.S64, amd64.RSP, at(nativeAt))
	t.Ret()
}

// writeEnter loads them, and jumps to the target. It is called with the frame in RBX. Go has no use for GS.
func (t *translator) writeEnter() {
	t.Mov(amd64.S64, frame, amd64.RBX)
	t.Store(amd64.S64, at(nativeAt), amd64.RSP)
	t.Load(amd64.S64, amd64.RAX, at(gsAt))
	t.WrGSBase(amd64.RAX)
	t.Load(amd64.S64, amd64.RBP, at(vectorsAt))
	t.LoadVectors(amd64.RBP, at(upperAt))
	t.LdMXCSR(at(mxcsrAt))
	t.Load(amd64.S64, amd64.RBP, at(sharedAt))
	t.LoadX87(amd64.At(amd64.RBP, 0))
	t.Load(amd64.S64, amd64.RAX, at(flagsAt))
	t.FlagsFromAX()
	for r := range amd64.Reg(16) {
		if r != frame && r != steps {
			t.Load(amd64.S64, r, hostRegister(r))
		}
	}
	t.JmpM(at(targetAt))
}

// saveFlags frees them and RAX for a thunk, until restoreFlags.
func (t *translator) saveFlags() {
	t.Store(amd64.S64, at(spillAt), amd64.RAX)
	t.FlagsToAX()
	t.Store(amd64.S64, at(spillAt+8), amd64.RAX)
}

func (t *translator) restoreFlags() {
	t.Load(amd64.S64, amd64.RAX, at(spillAt+8))
	t.FlagsFromAX()
	t.Load(amd64.S64, amd64.RAX, at(spillAt))
}

// writeSearch finds the page as boundAt does, and the code where addTarget has put it. The lookups have that first from now on.
func (t *translator) writeSearch() {
	const key = amd64.RAX
	next, found, missing := t.NewLabel(), t.NewLabel(), t.NewLabel()
	t.saveFlags()
	t.Rorx(amd64.S64, t0, t1, pageShift)
	t.Rorx(amd64.S64, key, t1, 26)
	t.RR(amd64.XOR, amd64.S32, t0, key)
	t.RI(amd64.AND, amd64.S32, t0, numNumbers-1)
	t.LoadZX(amd64.S16, key, amd64.Mem{Base: frame, Index: t0, Scale: 2, Disp: numbersAt})
	t.ImulI(amd64.S32, t0, key, int8(pageApart))
	t.Load(amd64.S64, t0, sum(frame, t0, pagesAt+minusAt))
	t.RR(amd64.ADD, amd64.S64, t0, t1)
	t.RI(amd64.CMP, amd64.S64, t0, pageSize)
	t.Jcc(amd64.AE, missing)
	t.ShiftI(amd64.SHL, amd64.S32, key, pageShift)
	t.RR(amd64.OR, amd64.S32, key, t0)

	all := int32(addressOf(&t.cache.lookups.all))
	t.MovImm(t0, golden)
	t.Imul(amd64.S32, t0, key)
	t.ShiftI(amd64.SHR, amd64.S32, t0, 32-targetBits-3)
	t.Bind(next)
	t.RI(amd64.AND, amd64.S32, t0, (numTargets-1)<<3)
	t.RM(amd64.CMP, amd64.S32, key, amd64.At(t0, all))
	t.Jcc(amd64.E, found)
	t.MI(amd64.CMP, amd64.S32, amd64.At(t0, all), 0)
	t.Lea(amd64.S32, t0, amd64.At(t0, 8))
	t.Jcc(amd64.NE, next)
	t.Bind(missing)
	t.restoreFlags()
	t.jumpTo(amd64.CALL32, t.cache.thunks.leave)

	t.Bind(found)
	t.Load(amd64.S32, t0, amd64.At(t0, all+4))
	t.MovImm(amd64.RAX, t.cache.address(0))
	t.RR(amd64.ADD, amd64.S64, amd64.RAX, t0)
	first := t.firstIndex()
	t.StoreNoBase(amd64.S64, first, amd64.RAX)
	t.restoreFlags()
	t.JmpNoBase(first)
}

// writeUnexpected is called by the site of the return. Calls may have ended without one, or have been the interpreter's.
func (t *translator) writeUnexpected() {
	found, nowhere := t.NewLabel(), t.NewLabel()
	t.saveFlags()
	t.MovImm(t0, top)
	t.RR(amd64.CMP, amd64.S64, t1, t0)
	t.Jcc(amd64.AE, nowhere)
	for depth := int32(1); depth < deepest; depth++ {
		t.Lea(amd64.S64, t0, amd64.At(amd64.RSP, 8+16*depth))
		t.RM(amd64.CMP, amd64.S64, t1, amd64.At(t0, 8))
		t.Jcc(amd64.E, found)
	}
	t.Pop(t0)
	t.restoreFlags()
	t.JmpNoBase(t.firstIndex())
	t.Bind(found)
	t.Mov(amd64.S64, amd64.RSP, t0)
	t.restoreFlags()
	t.RetImm(8)
	t.Bind(nowhere)
	t.restoreFlags()
	t.jumpTo(amd64.JMP32, t.cache.thunks.leave)
}
