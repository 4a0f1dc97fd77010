// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// access is what an instruction does in memory.
type access struct {
	size    uint8
	store   bool
	aligned bool // or it faults
	early   bool // a load from where the trace will store
	masked  bool // it may not touch all of the bytes: the interpreter knows which
}

// miss is the site of an access that the TLB does not have.
func (a access) miss() Site {
	if a.masked {
		return Site{Reason: core.Interpret}
	}
	return Site{Reason: core.Miss, Size: a.size, Store: a.store, Aligned: a.aligned}
}

func index(store bool) int {
	if store {
		return 1
	}
	return 0
}

// operand returns the host's memory operand for that of an instruction, or leaves.
func (t *translator) operand(in *isa.Inst, a access) amd64.Mem {
	if in.Base == isa.RIP {
		if m, ok := t.global(in, a); ok {
			return m
		}
	} else if base, disp, ok := t.around(in); ok {
		return t.based(base, disp, a)
	}
	quietly := in.Seg != isa.FS && in.Seg != isa.GS && t.carries(a)
	if !quietly {
		t.clobber()
	}
	t.resume = t.Here()
	t.held = held{}
	t.linear(in)
	if quietly {
		t.pageQuietly(t0, 0, int32(a.size), 0, a)
		return amd64.At(t0, 0)
	}
	if a.aligned {
		t.isAligned(a)
	}
	t.page(int32(a.size), a)
	return amd64.At(t0, 0)
}

// linear puts the address of the memory operand into t0. It takes t1.
func (t *translator) linear(in *isa.Inst) {
	t.address(in)
	switch in.Seg {
	case isa.FS:
		t.RM(amd64.ADD, amd64.S64, t0, at(fsAt))
	case isa.GS:
		t.RM(amd64.ADD, amd64.S64, t0, at(gsAt))
		if t.word == shortWord {
			t.Mov(amd64.S32, t0, t0)
		}
	}
}

// address puts the effective address of the memory operand into t0, without the base of a
// segment. It changes no flags. It takes t1.
func (t *translator) address(in *isa.Inst) {
	t.held = held{}
	m := amd64.Mem{Disp: in.Disp}
	switch in.Base {
	case isa.RIP:
		t.Load(amd64.S64, t0, at(pageAt))
		m.Base, m.Disp = t0, in.Disp+int32(next(in))
	case isa.None:
		t.MovImmKeep(t0, uint64(int64(in.Disp)))
		m.Base, m.Disp = t0, 0
	default:
		m.Base = t.read(in.Base, t0)
	}
	if in.Index != isa.None {
		m.Index, m.Scale = t.read(in.Index, t1), 1<<in.Scale
	}
	if m.Base != t0 || m.Disp != 0 || m.Scale != 0 {
		t.Lea(amd64.S64, t0, m)
	}
	if in.Addr == 4 {
		t.Mov(amd64.S32, t0, t0)
	}
}

// isAligned leaves if the address in t0 is not.
func (t *translator) isAligned(a access) {
	t.TestI(amd64.S32, t0, int32(a.size)-1)
	t.leaveIf(amd64.NE, a.miss())
}

// page turns the guest's address in t0 into the host's, or leaves: that of so many bytes, which
// must be in one page. The host's flags are lost. It takes t1 and t2.
func (t *translator) page(size int32, a access) {
	missed := t.search(size, a)
	t.RM(amd64.ADD, amd64.S64, t0, t1entry(t.array(a.store)+8))
	missed.back = int32(t.Here())
}

// pageFor is page for a window, which keeps what is to be added if there is a place.
func (t *translator) pageFor(found int32, size int32, a access) {
	if found == 0 {
		t.page(size, a)
		return
	}
	missed := t.search(size, a)
	missed.found = found
	t.take(missed, t1entry(t.array(a.store)+8))
}

// pageAround puts into t0 what is to be added to the address in a register for the host's: of so many bytes that begin at an
// offset from there, and must be in one page, or it leaves. It keeps that for a window, if there is a place.
func (t *translator) pageAround(r amd64.Reg, lo, size int32, found int32, a access) {
	from, farthest := r, amd64.At(r, lo+size-1) // if that is in the register's page, so is all that lies between
	switch {
	case !a.aligned && lo >= 0 && lo <= nearby:
	case !a.aligned && lo+size <= 0 && lo >= -nearby:
		farthest = amd64.At(r, lo)
	default:
		from = t0
		t.Lea(amd64.S64, t0, amd64.At(r, lo))
	}
	if a.aligned {
		t.isAligned(a)
	}
	missed := t.searchFrom(from, farthest, a)
	missed.size, missed.found, missed.base, missed.lo = size, found, r, lo
	t.take(missed, t1entry(t.array(a.store)+8))
}

// take puts into t0 what a look-up has found, or the host's address if the guest's is there. It changes no flags.
func (t *translator) take(missed *aside, difference amd64.Mem) {
	if missed.base != t0 {
		t.Load(amd64.S64, t0, difference)
		missed.back = int32(t.Here())
		if missed.found != 0 {
			t.Store(amd64.S64, at(missed.found), t0)
		}
		return
	}
	t.Load(amd64.S64, t1, difference)
	if missed.found != 0 {
		t.Store(amd64.S64, at(missed.found), t1)
	}
	t.Lea(amd64.S64, t0, amd64.Mem{Base: t0, Index: t1, Scale: 1})
	missed.back = int32(t.Here())
}

// nearby is how far from a register an access may be that is looked for at the register's place in the TLB: mostly
// they are in the same page.
const nearby = 128

// add puts the sum of a register and a number into another, without flags.
func (t *translator) add(to, r amd64.Reg, n int32) {
	switch {
	case n != 0:
		t.Lea(amd64.S64, to, amd64.At(r, n))
	case to != r:
		t.Mov(amd64.S64, to, r)
	}
}

// narrow marks the offset of a trace that has no windows around the registers by which its first instruction accesses memory, as
// long as they are what they were.
const narrow = 1 << 15

// found is where a trace keeps what is to be added to a base for its window.
func found(base uint8, store bool) amd64.Mem {
	return at(foundAt + 8*int32(base) + 8*numBases*int32(index(store)))
}

// writeOther writes a thunk that looks at both places of a page: a trace may have looked at that of the page beside. It is
// called with the address in t0 and that of its last byte in t2, and returns with what is to be added in t1. It is
// not equal if there is none. What else is tried then is the end of the thunk.
func (t *translator) writeOther(store bool, otherwise func()) {
	const pushed = 8 // the return address
	second, missed := t.NewLabel(), t.NewLabel()
	t.place(t0, store, pushed)
	t.RI(amd64.AND, amd64.S64, t2, -pageSize)
	t.RM(amd64.CMP, amd64.S64, t2, t1entry(t.array(store)+pushed))
	t.Jcc(amd64.NE, second)
	t.Load(amd64.S64, t1, t1entry(t.array(store)+8+pushed))
	t.Ret()
	t.Bind(second)
	t.secondPlace(store, pushed, missed)
	t.Ret()
	t.Bind(missed)
	otherwise()
}

// table is the end of a thunk for a store of 8 bytes to a page table: it is as any other if it makes a valid entry where there
// was none, and so nothing that was made from that. The page is in t2.
func (t *translator) table() {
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

// secondPlace loads into t1 what is to be added to the address in t0 if its page, which must be that
// in t2, has its second place in the TLB.
func (t *translator) secondPlace(store bool, pushed int32, missed amd64.Label) {
	array := t.layout.ReadSecond + pushed
	if store {
		array = t.layout.WriteSecond + pushed
	}
	t.Mov(amd64.S64, t1, t0)
	t.RR(amd64.XOR, amd64.S64, t1, t2)
	t.RI(amd64.CMP, amd64.S64, t1, pageSize)
	t.Jcc(amd64.AE, missed)
	t.secondPlaceOf(t.layout.SecondEntries)
	t.RM(amd64.CMP, amd64.S64, t2, t1entry(array))
	t.Jcc(amd64.NE, missed)
	t.Load(amd64.S64, t1, t1entry(array+8))
}

// search finds the entry of the TLB for so many bytes at the address in t0: t1 is its place then,
// and t2 the page. The place is that of the first byte, and the tag is compared with the page of the
// last: where they differ it misses.
func (t *translator) search(size int32, a access) *aside {
	x := t.searchFrom(t0, amd64.At(t0, size-1), a)
	x.size, x.base = size, t0
	return x
}

// compare has the processor compare two addresses with an entry of the TLB. They are equal if both are in its page.
func (t *translator) compare(one amd64.Reg, other amd64.Mem, store bool) (disp int) {
	t.place(one, store, 0)
	t.add(t2, other.Base, other.Disp)
	disp = len(t.Code) - 1
	t.RM(amd64.AND, amd64.S64, t2, at(maskAt))
	t.RM(amd64.CMP, amd64.S64, t2, t1entry(t.array(store)))
	return disp
}

// search is what compare writes for addresses that are near each other.
type search struct {
	code amd64.Words
	size int
	disp int // where the distance is, in one byte
}

// rehearse writes all searches once, to repeat them faster than they are put together.
func (t *translator) rehearse() {
	for _, store := range [...]bool{false, true} {
		for r := range amd64.Reg(16) {
			t.Reset()
			s := &t.searches[index(store)][r]
			s.disp = t.compare(r, amd64.At(r, 1), store)
			s.size = copy(s.code[:], t.Code)
		}
	}
	t.Reset()
}

// searchFrom finds it by two addresses: if they are in one page, all bytes are.
func (t *translator) searchFrom(one amd64.Reg, other amd64.Mem, a access) *aside {
	if s := &t.searches[index(a.store)][one]; other.Base == one && other.Disp != 0 && int32(int8(other.Disp)) == other.Disp {
		t.Repeat(&s.code, s.size)[s.disp] = byte(other.Disp)
	} else {
		t.compare(one, other, a.store)
	}
	x := t.coldIf(amd64.NE, (*translator).missed)
	x.access = a
	return x
}

// missed is out of line: an access that is not at its first place in the TLB.
func (t *translator) missed(x *aside) {
	gone := t.lookAgain(x)
	t.goBack(x)
	t.Bind(gone)
	t.storeAcross(x)
	t.notFound(x)
}

// lookAgain looks at the other places of a page. What follows is for one that is there, what is behind the label for others.
func (t *translator) lookAgain(x *aside) (gone amd64.Label) {
	if x.base != t0 {
		t.add(t0, x.base, x.lo)
	}
	t.Lea(amd64.S64, t2, amd64.At(t0, x.size-1))
	thunk := t.thunks.other[index(x.access.store)]
	switch {
	case x.found != 0:
	case x.access.store && x.size == 8:
		thunk = t.thunks.table
	case !x.access.store && splits(x.size):
		thunk = t.thunks.split[splitter(x.size)]
	}
	t.callThunk(thunk)
	gone = t.NewLabel()
	t.JccShort(amd64.NE, gone)
	if x.base != t0 {
		t.Mov(amd64.S64, t0, t1)
		return gone
	}
	if x.found != 0 {
		t.Store(amd64.S64, at(x.found), t1)
	}
	t.Lea(amd64.S64, t0, amd64.Mem{Base: t0, Index: t1, Scale: 1})
	return gone
}

// notFound leaves where no page was found. One that was to serve other accesses too may lie in two pages, or not be there to store
// to: then the instruction at hand goes on in a trace without windows, once there is one.
func (t *translator) notFound(x *aside) {
	s, jump := t.before(x.access.miss()), 0
	t.save()
	if x.access.early || x.found != 0 {
		s.Narrow, s.Size, s.Aligned = true, uint8(x.size), false // that it is aligned is known
		if x.access.early {
			s.Reason = core.AtOffset
		}
		t.Lea(amd64.S64, steps, amd64.At(steps, int32(s.Left)))
		t.Jump32(amd64.JMP32, 0)
		jump = t.Here() - 4
	}
	t.callThunk(t.thunks.leave)
	t.write(s, jump)
}

// place puts into t1 where the TLB has the address in a register first, with so many bytes pushed.
func (t *translator) place(r amd64.Reg, store bool, pushed int32) {
	t.Rorx(amd64.S64, t1, r, pageShift-4) // what comes round is cut off
	t.RM(amd64.AND, amd64.S32, t1, at(placesAt+4*int32(index(store))+pushed))
}

// SetPages fills in what says where the pages of addresses are, in a TLB with so many entries.
func (f *Frame) SetPages(reads, writes uint32) {
	f.page = ^uint64(pageSize - 1)
	for i, n := range [...]uint32{reads, writes} {
		f.entries[i], f.places[i] = uint64(n-1)<<pageShift, (n-1)<<4
	}
}

// secondPlaceOf is where it has it second.
func (t *translator) secondPlaceOf(entries int32) {
	t.Rorx(amd64.S64, t1, t0, 7)
	t.RR(amd64.XOR, amd64.S64, t1, t0)
	t.ShiftI(amd64.SHR, amd64.S64, t1, pageShift-4)
	t.RI(amd64.AND, amd64.S32, t1, (entries-1)<<4)
}

// array is where the entries for loads or stores are, t1entry the one at t1.
func (t *translator) array(store bool) int32 {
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

// read returns the host's register that holds one of the guest, loaded into temp if need be.
func (t *translator) read(guest uint8, temp amd64.Reg) amd64.Reg {
	r := homes[guest]
	if r&inFrame != 0 {
		t.Load(amd64.S64, temp, home(r))
		return temp
	}
	return r
}
