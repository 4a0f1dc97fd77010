// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"math/bits"

	"tandem/internal/machine/jit/amd64"
	"tandem/internal/machine/x86/emit"
)

// A window is a range of memory that the trace has already looked up in the TLB: the bytes [base+lo, base+hi)
// are in the page that was found. A base is a register, or a register plus a scaled index register. The first
// access looks up enough for the later ones, which then cost no more than they do natively. A window ends with
// its trace, or when its base changes by anything but a constant.
type window struct {
	lo, hi int32
	align  int32 // base+phase is known to be a multiple of align, unless align is 0
	phase  int32
}

// maxWindow limits the size of a window. An exit for a TLB miss tells Go the size in one byte, so that Go can
// see whether the window crosses a page boundary. If that keeps happening, the code is translated again
// without a window for this base: see the constant windowless.
const maxWindow = 255

func (w *window) has(disp int32, a access) bool {
	return w.lo <= disp && disp+int32(a.size) <= w.hi && (!a.aligned || w.align >= int32(a.size) && (disp-w.phase)&(int32(a.size)-1) == 0)
}

// t0Content says what t0 holds after an access, so that later accesses with the same base can reuse it.
type t0Content struct {
	// At most one of these is set: t0 holds the host address minus the guest address, or the host address
	// of base+off.
	delta, address bool
	zone           bool // t0 holds the offset of the base's zone instead: see mapped.go
	store          bool // the page was looked up for stores
	base           uint8
	off            int32
}

// windowOperand returns the host operand for an access at base+disp, and opens a window if none covers it.
// On a TLB miss the trace exits with the state from before the current instruction. The emitted code may
// clobber t1 and t2.
func (t *translator) windowOperand(base uint8, disp int32, a access) amd64.Mem {
	if t.isMapped() {
		return t.mappedAt(base, disp, a)
	}
	if !a.store && t.windows[index(false)][base].has(disp, a) {
		return t.inWindow(base, disp, false)
	}
	if t.windows[index(true)][base].has(disp, a) { // a window for stores also serves loads
		return t.inWindow(base, disp, true)
	}
	lo, hi, alone, stores := t.widen(base, disp, a)
	a.forLaterStore = stores && !a.store
	a.store, a.exact = stores, true
	keepFlags := t.inCarryChain(a) // the next ADC or SBB needs the carry flag
	if !keepFlags {
		t.clobberFlags()
	}
	t.resume = t.Here() // where the trace continues after Go has handled a miss
	w, frameSlot := window{lo: lo, hi: hi}, windowSlot(base, a.store).Disp
	if a.aligned {
		w.align, w.phase = int32(a.size), disp&(int32(a.size)-1)
	}
	if alone {
		w, frameSlot = window{}, 0 // nothing is saved in the Frame
	}
	t.windows[index(a.store)][base] = w
	t.openBases |= 1 << base
	t.baseParts |= t.baseRegisters(base)
	if r, ok := hostRegister(base); ok {
		if keepFlags {
			t.lookupKeepingFlags(r, lo, hi-lo, frameSlot, a)
		} else {
			t.lookupFromRegister(r, lo, hi-lo, frameSlot, a)
		}
		t.inT0 = t0Content{delta: true, store: a.store, base: base}
		return amd64.Mem{Base: t0, Index: r, Scale: 1, Disp: disp}
	}
	t.loadBase(t0, t1, base, lo)
	if a.aligned {
		t.exitUnlessAligned(a)
	}
	if keepFlags {
		t.lookupKeepingFlags(t0, 0, hi-lo, frameSlot, a)
	} else {
		t.lookupWindow(frameSlot, hi-lo, a)
	}
	t.inT0 = t0Content{address: true, store: a.store, base: base, off: lo}
	return amd64.At(t0, disp-lo)
}

// inWindow returns the host operand for an access that an open window covers. It preserves the flags.
func (t *translator) inWindow(base uint8, disp int32, store bool) amd64.Mem {
	h := &t.inT0
	r, inHostRegister := hostRegister(base)
	if (!h.delta && !h.address) || h.base != base || h.store != store {
		*h = t0Content{delta: true, store: store, base: base}
		t.Load(amd64.S64, t0, windowSlot(base, store))
		if !inHostRegister {
			t.loadBase(t1, t2, base, disp)
			t.Lea(amd64.S64, t0, amd64.Mem{Base: t0, Index: t1, Scale: 1})
			h.delta, h.address, h.off = false, true, disp
		}
	}
	if h.address {
		return amd64.At(t0, disp-h.off)
	}
	return amd64.Mem{Base: t0, Index: r, Scale: 1, Disp: disp}
}

// widen extends an access to cover the later ones with the same base. alone reports that no other access can
// use the window. stores reports that one of the accesses is a store; the page is then looked up for stores
// at once, which serves the loads too.
func (t *translator) widen(base uint8, disp int32, a access) (lo, hi int32, alone, stores bool) {
	lo, hi = disp, disp+int32(a.size)
	parts := t.baseRegisters(base)
	if t.windowless&parts != 0 {
		return lo, hi, true, a.store
	}
	most := int32(maxWindow)
	if a.aligned {
		most -= int32(a.size) // aligning lo may add up to that much
	}
	moved, alone, stores := int32(0), true, a.store
	for i, end := t.current, t.iterationEnd(); i < end; i++ {
		if u := &t.uses[i]; uint32(u.bases|u.writes)&parts == 0 {
			continue
		}
		for _, store := range [...]bool{false, true} {
			at, size, ok := t.accessFrom(i, base, store)
			if at += moved; !ok || max(hi, at+size)-min(lo, at) > most {
				continue
			}
			lo, hi = min(lo, at), max(hi, at+size)
			if i > t.current {
				alone, stores = false, stores || store
			}
		}
		delta, constant := t.baseDelta(i, base)
		if moved += delta; !constant || !emit.IsNear(int64(moved)) {
			break
		}
	}
	if a.aligned {
		lo -= (lo - disp) & (int32(a.size) - 1)
	}
	return lo, hi, alone && !t.looping, stores // the next iteration of a loop can use the window
}

// updateWindows moves or closes the windows of the bases that the current instruction has written.
func (t *translator) updateWindows() {
	written := uint32(t.uses[t.current].writes)
	if written&t.baseParts == 0 {
		return
	}
	for open := t.openBases; open != 0; open &= open - 1 {
		base := uint8(bits.TrailingZeros32(open))
		if t.baseRegisters(base)&written == 0 {
			continue
		}
		delta, constant := t.baseDelta(t.current, base)
		if !constant {
			t.windowless &^= written // the new pointer may not be near the end of a page
		}
		for i := range t.windows {
			w := &t.windows[i][base]
			w.lo, w.hi, w.phase = w.lo-delta, w.hi-delta, w.phase-delta
			// In 32-bit code, a base that has moved far from its window may have wrapped around at 4 GiB.
			mayWrap := t.word == shortWord && (w.lo < -pageSize/2 || w.hi > pageSize/2)
			if !constant || !emit.IsNear(int64(w.lo)) || mayWrap {
				*w = window{}
			}
		}
		if t.inT0.base == base {
			if t.inT0.off -= delta; !constant {
				t.inT0 = t0Content{}
			}
		}
	}
}
