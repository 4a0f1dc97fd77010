// SPDX-License-Identifier: Apache-2.0

package direct

import "tandem/machine/jit/amd64"

// What only this translator writes. Places are those of the Cache.

var sizes = [9]amd64.Size{1: amd64.S8, 2: amd64.S16, 4: amd64.S32, 8: amd64.S64}

func (t *translator) here() int32 { return int32(len(t.Code)) }

func (t *translator) jumpTo(op amd64.Rel32, place int32) { t.JumpTo(op, int(place)) }

// jumpShort is for a place just before.
func (t *translator) jumpShort(op amd64.Rel8, place int32) {
	t.Jump8(op, int8(place-t.here()-amd64.Rel8Len))
}

// skip writes a short jump to a place just behind, and land is called there.
func (t *translator) skip(op amd64.Rel8) (end int32) {
	t.Jump8(op, 0)
	return t.here()
}

func (t *translator) land(end int32) { t.Code[end-1] = byte(t.here() - end) }

// ifZero writes what follows where a sum is 0, as it mostly is, and what follows elsewhere. What is written first must end with a jump.
//
// With LOOP the usual way takes no jump. But only AMD's processors are quick with it.
func (t *translator) ifZero(m amd64.Mem, then, otherwise func()) {
	op, first, second := amd64.JRCXZ, otherwise, then
	if t.FastLoop {
		op, first, second = amd64.LOOP, then, otherwise
		m.Disp++
	}
	t.Lea(amd64.S64, t0, m)
	short := t.skip(op)
	first()
	t.land(short)
	second()
}

// unlessZero jumps to a place just before where it isn't, and else goes on.
func (t *translator) unlessZero(m amd64.Mem, place int32) {
	if !t.FastLoop {
		t.ifZero(m, func() {}, func() { t.jumpShort(amd64.JMP8, place) })
		return
	}
	m.Disp++
	t.Lea(amd64.S64, t0, m)
	t.jumpShort(amd64.LOOP, place)
}

func sum(a, b amd64.Reg, disp int32) amd64.Mem {
	return amd64.Mem{Base: a, Index: b, Scale: 1, Disp: disp}
}

// ofPage is a field of the whereabouts of the page at hand.
func (t *translator) ofPage(field int32) amd64.Mem {
	return at(pagesAt + pageApart*int32(t.page.number) + field)
}

// lea is Lea of an address that may have noBase.
func (t *translator) lea(size amd64.Size, to amd64.Reg, m amd64.Mem) {
	if m.Base == noBase {
		t.LeaNoBase(size, to, m)
	} else {
		t.Lea(size, to, m)
	}
}
