// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"math/bits"

	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
)

// A window is what a trace knows of the memory around a base, mostly a register: the bytes from lo to hi,
// seen from its value, are in the page that was found. The first access looks for
// as much as those behind it will need; they cost no more than natively. Windows end with the
// trace, and with a base that becomes something else than itself and a constant.
type window struct {
	lo, hi int32
	align  int32 // addresses are multiples of it where seen from the register they are phase
	phase  int32 // or a multiple of align more
}

// maxWindow bounds the bytes of a window. One that would cross into the next page is left to a
// trace without windows. A Site has its size in a byte.
const maxWindow = 255

func (w *window) has(disp int32, a access) bool {
	return w.lo <= disp && disp+int32(a.size) <= w.hi && (!a.aligned || w.align >= int32(a.size) && (disp-w.phase)&(int32(a.size)-1) == 0)
}

// held says what t0 is good for after an access: others by the same base.
type held struct {
	delta, address bool // the host's address less the guest's, or that of the base and off
	store          bool
	base           uint8
	off            int32
}

// based returns the host's operand for size bytes at a base and a displacement. What it finds out it does before the instruction at
// hand; it may take t1 and t2.
func (t *translator) based(base uint8, disp int32, a access) amd64.Mem {
	for i := index(a.store); i < 2; i++ { // what can be stored to can be read
		if t.windows[i][base].has(disp, a) {
			return t.inWindow(base, disp, i == 1)
		}
	}
	lo, hi, alone, stores := t.span(base, disp, a)
	a.early = stores && !a.store
	a.store = stores
	quietly := t.carries(a)
	if !quietly {
		t.clobber()
	}
	t.resume = t.Here()
	w, kept := window{lo: lo, hi: hi}, found(base, a.store).Disp
	if a.aligned {
		w.align, w.phase = int32(a.size), disp&(int32(a.size)-1)
	}
	if alone {
		w, kept = window{}, 0
	}
	t.windows[index(a.store)][base] = w
	t.open |= 1 << base
	t.moved |= t.parts(base)
	if r, ok := hostOf(base); ok {
		if quietly {
			t.pageQuietly(r, lo, hi-lo, kept, a)
		} else {
			t.pageAround(r, lo, hi-lo, kept, a)
		}
		t.held = held{delta: true, store: a.store, base: base}
		return amd64.Mem{Base: t0, Index: r, Scale: 1, Disp: disp}
	}
	t.value(t0, t1, base, lo)
	if a.aligned {
		t.isAligned(a)
	}
	if quietly {
		t.pageQuietly(t0, 0, hi-lo, kept, a)
	} else {
		t.pageFor(kept, hi-lo, a)
	}
	t.held = held{address: true, store: a.store, base: base, off: lo}
	return amd64.At(t0, disp-lo)
}

// inWindow returns the operand by what is known. It changes no flags.
func (t *translator) inWindow(base uint8, disp int32, store bool) amd64.Mem {
	h := &t.held
	r, host := hostOf(base)
	if (!h.delta && !h.address) || h.base != base || h.store != store {
		*h = held{delta: true, store: store, base: base}
		t.Load(amd64.S64, t0, found(base, store))
		if !host {
			t.value(t1, t2, base, disp)
			t.Lea(amd64.S64, t0, amd64.Mem{Base: t0, Index: t1, Scale: 1})
			h.delta, h.address, h.off = false, true, disp
		}
	}
	if h.address {
		return amd64.At(t0, disp-h.off)
	}
	return amd64.Mem{Base: t0, Index: r, Scale: 1, Disp: disp}
}

// span widens an access by those that come by the same base, and reports whether there is none that what it finds may
// serve, and whether any of them stores: then that page is looked for at once. What is found to store to serves both.
func (t *translator) span(base uint8, disp int32, a access) (lo, hi int32, alone, stores bool) {
	lo, hi = disp, disp+int32(a.size)
	parts := t.parts(base)
	if t.narrow&parts != 0 {
		return lo, hi, true, a.store
	}
	most := int32(maxWindow)
	if a.aligned {
		most -= int32(a.size) // it may grow by less than that
	}
	moved, alone, stores := int32(0), true, a.store
	for i, end := t.now, t.end(); i < end; i++ {
		if u := &t.uses[i]; uint32(u.bases|u.writes)&parts == 0 {
			continue
		}
		for _, store := range [...]bool{false, true} {
			at, size, ok := t.accessBy(i, base, store)
			if at += moved; !ok || max(hi, at+size)-min(lo, at) > most {
				continue
			}
			lo, hi = min(lo, at), max(hi, at+size)
			if i > t.now {
				alone, stores = false, stores || store
			}
		}
		by, same := t.moves(i, base)
		if moved += by; !same || !emit.IsNear(int64(moved)) {
			break
		}
	}
	if a.aligned {
		lo -= (lo - disp) & (int32(a.size) - 1)
	}
	return lo, hi, alone && !t.looping, stores
}

// passed moves the windows of the bases that the instruction at hand has written, or closes
// them.
func (t *translator) passed() {
	written := uint32(t.uses[t.now].writes)
	if written&t.moved == 0 {
		return
	}
	for open := t.open; open != 0; open &= open - 1 {
		base := uint8(bits.TrailingZeros32(open))
		if t.parts(base)&written == 0 {
			continue
		}
		by, same := t.moves(t.now, base)
		if !same {
			t.narrow &^= written
		}
		for i := range t.windows {
			w := &t.windows[i][base]
			if w.lo, w.hi, w.phase = w.lo-by, w.hi-by, w.phase-by; !same || !emit.IsNear(int64(w.lo)) || t.word == shortWord && (w.lo < -pageSize/2 || w.hi > pageSize/2) {
				*w = window{}
			}
		}
		if t.held.base == base {
			if t.held.off -= by; !same {
				t.held = held{}
			}
		}
	}
}
