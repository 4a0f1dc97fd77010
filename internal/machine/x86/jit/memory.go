// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/internal/machine/core"
	"tandem/internal/machine/jit/amd64"
	"tandem/internal/machine/x86/isa"
)

// access describes a memory access of an instruction.
type access struct {
	size          uint8
	store         bool
	aligned       bool // it faults unless it is aligned
	forLaterStore bool // a load whose page is looked up for stores, because the trace stores there later
	masked        bool // it may skip some bytes, and only the interpreter knows which
	exact         bool // its lookup serves no other bytes of the page
}

// miss returns the exit for an access that misses the TLB.
func (a access) miss() Exit {
	if a.masked {
		return Exit{Reason: core.Interpret}
	}
	return Exit{Reason: core.Miss, Size: a.size, Store: a.store, Aligned: a.aligned}
}

func index(store bool) int {
	if store {
		return 1
	}
	return 0
}

// operand looks up an instruction's memory operand, and returns the host's. The code exits on a TLB miss.
func (t *translator) operand(in *isa.Inst, a access) amd64.Mem {
	if t.isMapped() {
		return t.mappedOperand(in, a)
	}
	if in.Base == isa.RIP {
		if m, ok := t.global(in, a); ok {
			return m
		}
	} else if base, disp, ok := t.baseAndDisp(in); ok {
		return t.windowOperand(base, disp, a)
	}
	a.exact = true
	keepFlags := in.Seg != isa.FS && in.Seg != isa.GS && t.inCarryChain(a)
	if !keepFlags {
		t.clobberFlags()
	}
	t.resume = t.Here()
	t.inT0 = t0Content{}
	t.linearAddress(in)
	if keepFlags {
		t.lookupKeepingFlags(t0, 0, int32(a.size), 0, a)
		return amd64.At(t0, 0)
	}
	if a.aligned {
		t.exitUnlessAligned(a)
	}
	t.lookupPage(int32(a.size), a)
	return amd64.At(t0, 0)
}

// linearAddress puts the address of the memory operand into t0, including its segment's base. It clobbers t1.
func (t *translator) linearAddress(in *isa.Inst) {
	t.effectiveAddress(in)
	switch {
	case in.Seg != isa.FS && in.Seg != isa.GS:
	case t.word == shortWord:
		t.Mov(amd64.S32, t0, t0)
		t.addShortBase(in)
	case in.Seg == isa.FS:
		t.RM(amd64.ADD, amd64.S64, t0, at(fsAt))
	default:
		t.RM(amd64.ADD, amd64.S64, t0, at(gsAt))
	}
}

// effectiveAddress puts the address of the memory operand into t0, without its segment's base. It preserves
// the flags and clobbers t1.
func (t *translator) effectiveAddress(in *isa.Inst) {
	t.inT0 = t0Content{}
	m := amd64.Mem{Disp: in.Disp}
	switch in.Base {
	case isa.RIP:
		t.codeAddress(t0, in.Disp+int32(next(in)))
		m.Base, m.Disp = t0, 0
	case isa.None:
		t.MovImmKeep(t0, uint64(int64(in.Disp)))
		m.Base, m.Disp = t0, 0
	default:
		m.Base = t.readRegister(in.Base, t0)
	}
	if in.Index != isa.None {
		m.Index, m.Scale = t.readRegister(in.Index, t1), 1<<in.Scale
	}
	if m.Base != t0 || m.Disp != 0 || m.Scale != 0 {
		t.Lea(amd64.S64, t0, m)
	}
	if in.Addr == 4 {
		t.Mov(amd64.S32, t0, t0)
	}
}

// exitUnlessAligned exits if the address in t0 is misaligned.
func (t *translator) exitUnlessAligned(a access) {
	t.TestI(amd64.S32, t0, int32(a.size)-1)
	t.exitIf(amd64.NE, a.miss())
}

// lookupPage turns the guest address in t0 into the host address. The code exits on a miss, or if the size
// bytes cross a page boundary. It clobbers t1, t2 and the host's flags.
func (t *translator) lookupPage(size int32, a access) {
	missed := t.probe(size, a)
	t.RM(amd64.ADD, amd64.S64, t0, t1entry(t.tlbArray(a.store)+8))
	missed.back = int32(t.Here())
}

// lookupWindow is lookupPage for a window. Unless found is 0, it saves the offset from guest to host
// addresses in that slot of the Frame.
func (t *translator) lookupWindow(found int32, size int32, a access) {
	if found == 0 {
		t.lookupPage(size, a)
		return
	}
	missed := t.probe(size, a)
	missed.slot = found
	t.useEntry(missed, t1entry(t.tlbArray(a.store)+8))
}

// lookupFromRegister looks up the size bytes at r+lo, which must be in one page, and puts the offset from
// guest to host addresses into t0. Unless found is 0, it also saves the offset in that slot of the Frame.
func (t *translator) lookupFromRegister(r amd64.Reg, lo, size int32, found int32, a access) {
	from, farthest := r, amd64.At(r, lo+size-1) // if that byte is in the register's page, so are all bytes between
	switch {
	case !a.aligned && lo >= 0 && lo <= nearby:
	case !a.aligned && lo+size <= 0 && lo >= -nearby:
		farthest = amd64.At(r, lo)
	default:
		from = t0
		t.Lea(amd64.S64, t0, amd64.At(r, lo))
	}
	if a.aligned {
		t.exitUnlessAligned(a)
	}
	missed := t.probeFrom(from, farthest, a)
	missed.size, missed.slot, missed.base, missed.lo = size, found, r, lo
	t.useEntry(missed, t1entry(t.tlbArray(a.store)+8))
}

// useEntry loads the offset that a lookup has found into t0, or adds it if t0 has the guest address. It
// preserves the flags.
func (t *translator) useEntry(missed *stub, difference amd64.Mem) {
	if missed.base != t0 {
		t.Load(amd64.S64, t0, difference)
		missed.back = int32(t.Here())
		if missed.slot != 0 {
			t.Store(amd64.S64, at(missed.slot), t0)
		}
		return
	}
	t.Load(amd64.S64, t1, difference)
	if missed.slot != 0 {
		t.Store(amd64.S64, at(missed.slot), t1)
	}
	t.Lea(amd64.S64, t0, amd64.Mem{Base: t0, Index: t1, Scale: 1})
	missed.back = int32(t.Here())
}

// nearby is how far from its base register an access may be and still be looked up in the TLB slot of the
// register's own page. Mostly both are in the same page.
const nearby = 128

// add puts r + n into a register without changing the flags.
func (t *translator) add(to, r amd64.Reg, n int32) {
	switch {
	case n != 0:
		t.Lea(amd64.S64, to, amd64.At(r, n))
	case to != r:
		t.Mov(amd64.S64, to, r)
	}
}

// windowless marks the offset of a trace that uses no windows for the base registers of its first
// instruction, until those registers get new values.
const windowless = 1 << 15

// windowSlot returns the slot of the Frame that holds the offset from guest to host addresses for a base's
// window.
func windowSlot(base uint8, store bool) amd64.Mem {
	return at(windowsAt + 8*int32(base) + 8*numBases*int32(index(store)))
}

// writeSlowLookup writes a thunk that tries both TLB slots of a page; the trace may have probed the
// neighbouring page's slot. The thunk is called with the address in t0 and that of the last byte in t2. On a
// hit it returns with ZF set and the offset to the host address in t1. On a miss it continues with the code
// that otherwise writes, with ZF clear.
func (t *translator) writeSlowLookup(store, exact bool, otherwise func()) {
	const pushed = 8 // the return address
	second, missed := t.NewLabel(), t.NewLabel()
	t.Store(amd64.S64, at(lastByteAt+pushed), t2)
	t.firstSlot(t0, store, pushed)
	t.RI(amd64.AND, amd64.S64, t2, -pageSize)
	t.RM(amd64.CMP, amd64.S64, t2, t1entry(t.tlbArray(store)+pushed))
	t.Jcc(amd64.NE, second)
	t.Load(amd64.S64, t1, t1entry(t.tlbArray(store)+8+pushed))
	t.Ret()
	t.Bind(second)
	t.probeSecondSlot(store, pushed, missed)
	t.Ret()
	if t.Bind(missed); exact {
		t.writeWatchedLookup(store)
	}
	otherwise()
}

// writeTableStore writes the end of the thunk for 8-byte stores, for a page that holds a page table. Such a
// store may proceed if the entry is not present, because no TLB entry can depend on it. The page's address is
// in t2.
func (t *translator) writeTableStore() {
	const pushed = 8 // the return address
	missed := t.NewLabel()
	t.Mov(amd64.S64, t1, t0)
	t.ShiftI(amd64.SHR, amd64.S64, t1, pageShift-4)
	t.RI(amd64.AND, amd64.S32, t1, (t.layout.TableEntries-1)<<4)
	t.RM(amd64.CMP, amd64.S64, t2, t1entry(t.layout.Tables+pushed))
	t.Jcc(amd64.NE, missed)
	t.Load(amd64.S64, t1, t1entry(t.layout.Tables+8+pushed))
	t.TestMI(amd64.S8, amd64.Mem{Base: t0, Index: t1, Scale: 1}, 1)
	t.Jcc(amd64.NE, missed)
	t.TestI(amd64.S32, t0, 7)
	t.Bind(missed)
	t.Ret()
}

// probeSecondSlot loads into t1 the offset to the host address for the address in t0, if that is in the page
// in t2 and the page is in its second TLB slot. Otherwise it jumps to missed.
func (t *translator) probeSecondSlot(store bool, pushed int32, missed amd64.Label) {
	array := t.layout.ReadSecond + pushed
	if store {
		array = t.layout.WriteSecond + pushed
	}
	t.Mov(amd64.S64, t1, t0)
	t.RR(amd64.XOR, amd64.S64, t1, t2)
	t.RI(amd64.CMP, amd64.S64, t1, pageSize)
	t.Jcc(amd64.AE, missed)
	t.secondSlot(t.layout.SecondEntries)
	t.RM(amd64.CMP, amd64.S64, t2, t1entry(array))
	t.Jcc(amd64.NE, missed)
	t.Load(amd64.S64, t1, t1entry(array+8))
}

// probe checks the TLB for the size bytes at the address in t0, and leaves the slot in t1 and the page in t2.
// It takes the slot from the first byte and compares the tag with the page of the last byte, so an access
// that crosses pages misses.
func (t *translator) probe(size int32, a access) *stub {
	x := t.probeFrom(t0, amd64.At(t0, size-1), a)
	x.size, x.base = size, t0
	return x
}

// writeProbe compares the TLB tag in the slot of the address one with the page of the address other. They are
// equal only if both addresses are in that entry's page.
func (t *translator) writeProbe(one amd64.Reg, other amd64.Mem, store bool) (disp int) {
	t.firstSlot(one, store, 0)
	t.add(t2, other.Base, other.Disp)
	disp = len(t.Code) - 1
	t.RM(amd64.AND, amd64.S64, t2, at(pageMaskAt))
	t.RM(amd64.CMP, amd64.S64, t2, t1entry(t.tlbArray(store)))
	return disp
}

// probeTemplate is the code of writeProbe for two addresses that are an 8-bit displacement apart.
type probeTemplate struct {
	code amd64.Words
	size int
	disp int // the index of the displacement's byte
}

// prepareProbes assembles all templates once, because copying one is faster than assembling it.
func (t *translator) prepareProbes() {
	for _, store := range [...]bool{false, true} {
		for r := range amd64.Reg(16) {
			t.Reset()
			s := &t.probes[index(store)][r]
			s.disp = t.writeProbe(r, amd64.At(r, 1), store)
			s.size = copy(s.code[:], t.Code)
		}
	}
	t.Reset()
}

// probeFrom probes the TLB with two addresses that enclose the access, and returns the stub for a miss.
func (t *translator) probeFrom(one amd64.Reg, other amd64.Mem, a access) *stub {
	if s := &t.probes[index(a.store)][one]; other.Base == one && other.Disp != 0 && int32(int8(other.Disp)) == other.Disp {
		t.Repeat(&s.code, s.size)[s.disp] = byte(other.Disp)
	} else {
		t.writeProbe(one, other, a.store)
	}
	x := t.coldStubIf(amd64.NE, (*translator).probeMissed)
	x.access = a
	return x
}

// probeMissed is the stub for an access whose page is not in its first TLB slot.
func (t *translator) probeMissed(x *stub) {
	gone := t.callSlowLookup(x)
	t.returnToTrace(x)
	t.Bind(gone)
	t.splitStore(x)
	t.exitOnMiss(x)
}

// callSlowLookup calls the thunk that tries the other ways to find a page. The code falls through on a hit,
// and jumps to the returned label on a miss.
func (t *translator) callSlowLookup(x *stub) (gone amd64.Label) {
	if x.base != t0 {
		t.add(t0, x.base, x.lo)
	}
	t.Lea(amd64.S64, t2, amd64.At(t0, x.size-1))
	thunk := t.thunks.slowLookup[index(x.access.store)]
	if !x.access.exact {
		thunk = t.thunks.pageLookup[index(x.access.store)]
	}
	switch {
	case x.slot != 0:
	case x.access.store && x.size == 8:
		thunk = t.thunks.tableStore
	case !x.access.store && canSplit(x.size):
		thunk = t.thunks.splitLoad[splitThunk(x.size)]
	}
	t.callThunk(thunk)
	gone = t.NewLabel()
	t.JccShort(amd64.NE, gone)
	if x.base != t0 {
		t.Mov(amd64.S64, t0, t1)
		return gone
	}
	if x.slot != 0 {
		t.Store(amd64.S64, at(x.slot), t1)
	}
	t.Lea(amd64.S64, t0, amd64.Mem{Base: t0, Index: t1, Scale: 1})
	return gone
}

// exitOnMiss exits because no page was found. A window may miss although the access alone would not: it may
// cross a page boundary, or ask for write permission. Such an exit can be linked to a windowless trace for
// the current instruction.
func (t *translator) exitOnMiss(x *stub) {
	s, jump := t.exitBefore(x.access.miss()), 0
	t.saveFlags()
	if x.access.forLaterStore || x.slot != 0 {
		s.Window, s.Size, s.Aligned = true, uint8(x.size), false // the alignment has been checked
		if x.access.forLaterStore {
			s.Reason = core.AtOffset
		}
		if t.pinned { // the windowless trace is an ordinary one
			t.StoreImm(amd64.S64, at(pageAt), int32(t.va))
		}
		t.Lea(amd64.S64, steps, amd64.At(steps, int32(s.Unexecuted)))
		t.Jump32(amd64.JMP32, 0)
		jump = t.Here() - 4
	}
	t.callThunk(t.thunks.exit)
	t.writeExitRecord(s, jump)
}

// firstSlot puts into t1 the first TLB slot of the address in r. pushed is how many bytes a thunk's call has
// pushed.
func (t *translator) firstSlot(r amd64.Reg, store bool, pushed int32) {
	t.Rorx(amd64.S64, t1, r, pageShift-4) // the bits that wrap around are masked off
	t.RM(amd64.AND, amd64.S32, t1, at(slotMasksAt+4*int32(index(store))+pushed))
}

// SetTLBSize fills in the masks for a TLB with the given numbers of entries for loads and for stores.
func (f *Frame) SetTLBSize(reads, writes uint32) {
	f.pageMask = ^uint64(pageSize - 1)
	for i, n := range [...]uint32{reads, writes} {
		f.indexBits[i], f.slotMasks[i] = uint64(n-1)<<pageShift, (n-1)<<4
	}
}

// secondSlot puts into t1 the second TLB slot of the address in t0.
func (t *translator) secondSlot(entries int32) {
	t.Rorx(amd64.S64, t1, t0, 7)
	t.RR(amd64.XOR, amd64.S64, t1, t0)
	t.ShiftI(amd64.SHR, amd64.S64, t1, pageShift-4)
	t.RI(amd64.AND, amd64.S32, t1, (entries-1)<<4)
}

// tlbArray returns the offset of the TLB entries for loads or for stores. t1entry addresses the entry at the
// slot in t1.
func (t *translator) tlbArray(store bool) int32 {
	if store {
		return t.layout.Write
	}
	return t.layout.Read
}

func t1entry(array int32) amd64.Mem { return amd64.Mem{Base: frame, Index: t1, Scale: 1, Disp: array} }

const (
	pageShift = 12
	pageSize  = 1 << pageShift
)

// readRegister returns a host register with the value of a guest register. It loads a spilled one into temp.
func (t *translator) readRegister(guest uint8, temp amd64.Reg) amd64.Reg {
	r := registerMap[guest]
	if r&spilledBit != 0 {
		t.Load(amd64.S64, temp, spillSlot(r))
		return temp
	}
	return r
}
