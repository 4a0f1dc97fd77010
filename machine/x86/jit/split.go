// SPDX-License-Identifier: Apache-2.0

package jit

import "tandem/machine/jit/amd64"

// A load of bytes that are in two pages finds them side by side in the Frame: the last ones of the first page, and the first
// ones of the second.

// maxSplit is the longest of these loads.
const maxSplit = 64

// splits reports whether so many bytes may be one of them.
func splits(size int32) bool { return size > 1 && size <= 32 || size == maxSplit }

// splitter is the number of the thunk for so many bytes: by 8, 16, 32 and 64.
func splitter(size int32) int {
	switch {
	case size <= 8:
		return 0
	case size <= 16:
		return 1
	case size <= 32:
		return 2
	}
	return 3
}

// split is the end of a thunk: it is for up to so many bytes at the guest's address in t0. What is to be added to that for the
// copy is in t1 then. It is not equal if the bytes are in one page, or the TLB lacks one of them.
func (t *translator) split(size int32) {
	const pushed = 8 // the return address
	missed, copied := t.NewLabel(), at(splitAt+8+pushed)
	page := func() { // puts the host's address of that in t0 into t2
		t.place(t0, false, pushed)
		t.Mov(amd64.S64, t2, t0)
		t.RI(amd64.AND, amd64.S64, t2, -pageSize)
		t.RM(amd64.CMP, amd64.S64, t2, t1entry(t.layout.Read+pushed))
		t.Jcc(amd64.NE, missed)
		t.RM(amd64.ADD, amd64.S64, t2, t1entry(t.layout.Read+8+pushed))
	}
	move := func(from int32) {
		for i := int32(0); i < size; i += 8 {
			t.Load(amd64.S64, t1, amd64.At(t2, from+i))
			t.Store(amd64.S64, copied, t1)
			copied.Disp += 8
		}
	}
	t.Store(amd64.S64, at(splitAt+pushed), t0)
	t.Mov(amd64.S32, t1, t0)
	t.RI(amd64.AND, amd64.S32, t1, pageSize-1)
	t.RI(amd64.CMP, amd64.S32, t1, pageSize-size)
	t.Jcc(amd64.BE, missed)
	page()
	move(pageSize - size)
	t.RI(amd64.ADD, amd64.S64, t0, size)
	page()
	move(0)
	t.Load(amd64.S64, t0, at(splitAt+pushed))
	t.Mov(amd64.S32, t1, t0)
	t.RI(amd64.AND, amd64.S32, t1, pageSize-1)
	t.Lea(amd64.S64, t1, amd64.Mem{Base: frame, Index: t1, Scale: 1, Disp: splitAt + 8 + pushed - (pageSize - size)})
	t.RR(amd64.SUB, amd64.S64, t1, t0)
	t.RR(amd64.CMP, amd64.S64, t0, t0)
	t.Ret()
	t.Bind(missed)
	t.Load(amd64.S64, t0, at(splitAt+pushed))
	t.Test(amd64.S64, frame, frame)
	t.Ret()
}

// A vector that is stored to two pages goes to the Frame first, between the bytes around it, and with these to both.

// storeAcross is out of line: the instruction at hand stores to two pages. It goes on behind it, or falls through if the TLB
// lacks one of them.
func (t *translator) storeAcross(x *aside) {
	in := &t.insts[t.now]
	if x.done == 0 || x.found != 0 || x.size != int32(in.Width) || x.size == 1 {
		return
	}
	thunk, missed := t.thunks.across[splitter(x.size)], t.NewLabel()
	t.MovImmKeep(t1, 0)
	t.callThunk(thunk)
	t.Jcc(amd64.NE, missed)
	t.mem = amd64.At(t0, 0)
	t.operation(in)
	t.MovImmKeep(t1, 1)
	t.callThunk(thunk)
	t.JumpTo(amd64.JMP32, int(x.done))
	t.Bind(missed)
}

// writeAcross writes the thunk for stores of up to so many bytes. First it is called with the guest's address in t0 and 0 in t1,
// and returns with that of the copy in t0; not equal, with t0 as it was, if the bytes are in one page or the TLB lacks one. Then it is
// called with 1 in t1, and puts the copy back.
func (t *translator) writeAcross(size int32) {
	const pushed = 8 // the return address
	address, copied := at(splitAt+pushed), int32(splitAt+8+pushed)
	missed, back := t.NewLabel(), t.NewLabel()
	page := func() { // puts the host's address of the page of that in t0 into t2
		t.place(t0, true, pushed)
		t.Mov(amd64.S64, t2, t0)
		t.RI(amd64.AND, amd64.S64, t2, -pageSize)
		t.RM(amd64.CMP, amd64.S64, t2, t1entry(t.layout.Write+pushed))
	}
	pages := func(each func(from, copied int32)) {
		page()
		t.Jcc(amd64.NE, missed)
		t.RM(amd64.ADD, amd64.S64, t2, t1entry(t.layout.Write+8+pushed))
		each(pageSize-size, copied)
		t.RI(amd64.ADD, amd64.S64, t0, size)
		page()
		t.Jcc(amd64.NE, missed)
		t.RM(amd64.ADD, amd64.S64, t2, t1entry(t.layout.Write+8+pushed))
		each(0, copied+size)
	}
	t.Test(amd64.S64, t1, t1)
	t.Jcc(amd64.NE, back)
	t.Store(amd64.S64, address, t0)
	t.Mov(amd64.S32, t1, t0)
	t.RI(amd64.AND, amd64.S32, t1, pageSize-1)
	t.RI(amd64.CMP, amd64.S32, t1, pageSize-size)
	t.Jcc(amd64.BE, missed)
	pages(func(from, to int32) {
		for i := int32(0); i < size; i += 8 {
			t.Load(amd64.S64, t1, amd64.At(t2, from+i))
			t.Store(amd64.S64, at(to+i), t1)
		}
	})
	t.Load(amd64.S64, t0, address)
	t.RI(amd64.AND, amd64.S32, t0, pageSize-1)
	t.Lea(amd64.S64, t0, amd64.Mem{Base: frame, Index: t0, Scale: 1, Disp: copied - (pageSize - size)})
	t.RR(amd64.CMP, amd64.S64, t0, t0)
	t.Ret()
	t.Bind(back)
	t.Load(amd64.S64, t0, address)
	pages(func(to, from int32) {
		for i := int32(0); i < size; i += 8 {
			t.Load(amd64.S64, t1, at(from+i))
			t.Store(amd64.S64, amd64.At(t2, to+i), t1)
		}
	})
	t.Ret()
	t.Bind(missed)
	t.Load(amd64.S64, t0, address)
	t.Test(amd64.S64, frame, frame)
	t.Ret()
}
