// SPDX-License-Identifier: Apache-2.0

package tlb

import (
	"math/bits"

	"tandem/internal/machine/mem"
)

// Jumps is the jump cache of a Context: addresses of translated code by the guest's. It has
// entries only for what the Context says is decoded, so that they can be found.
type Jumps struct {
	Entries [JumpEntries]Jump
	Variant int    // of the code that they lead to
	parts   uint64 // that have entries
	place   func(va uint64) int
	ways    int // the places of an address, 1, 2 or 4: its first one ^ 0, 1, …
}

// Jump is a place of a jump cache.
type Jump struct{ VA, Code uint64 }

const (
	// JumpEntries is the size of a jump cache.
	JumpEntries = 32768
)

// none is the VA of an empty place: an address that has others, as 0 has some of the first four.
func none(place int) uint64 {
	if place < 4 {
		return 256
	}
	return 0
}

// Clear forgets all jumps.
func (j *Jumps) Clear() {
	for i := range 4 {
		j.Entries[i].VA = none(i)
	}
	for ; j.parts != 0; j.parts &= j.parts - 1 {
		first := bits.TrailingZeros64(j.parts) * (JumpEntries / parts)
		for i := range JumpEntries / parts {
			j.Entries[first+i].VA = none(first + i)
		}
	}
}

// Find is the address of the translation at an address if it is known, or 0.
func (j *Jumps) Find(va uint64, variant int) uintptr {
	if place := j.find(va); place >= 0 && j.Variant == variant {
		return uintptr(j.Entries[place].Code)
	}
	return 0
}

// find returns the place that has an address, or -1.
func (j *Jumps) find(va uint64) int {
	first := j.place(va)
	for i := range j.ways {
		if j.Entries[first^i].VA == va {
			return first ^ i
		}
	}
	return -1
}

// add puts what is new at its first place. What was there moves on as far as the next free one, or out. It goes
// round: two addresses could throw each other out for ever, each of which was the last for the other.
func (j *Jumps) add(va uint64, code uintptr) {
	first, e := j.place(va), Jump{va, uint64(code)}
	for i := range j.ways {
		place := first&^(j.ways-1) | (first+i)&(j.ways-1)
		e, j.Entries[place] = j.Entries[place], e
		if e.VA == none(place) || e.VA == va {
			break
		}
	}
	j.parts |= 1 << (first / (JumpEntries / parts))
}

// drop forgets the jump to an address.
func (j *Jumps) drop(va uint64) {
	if place := j.find(va); place >= 0 {
		j.Entries[place].VA = none(place)
	}
}

// AddJump makes code the translation at an address, which lies in a page that the Context says
// is decoded there. All jumps are of one variant.
func (c *Context[C]) AddJump(va uint64, code uintptr, page C, variant int) {
	c.SetVariant(variant)
	c.Jumps.add(va, code)
	c.noteJumps(va&^mem.PageMask, page)
}

// noteJumps records that the jump cache leads to a page of code by a virtual page. Each process has that code elsewhere, so the
// record takes the place of one that the context no longer needs. An instruction that ends in the code starts a page before it.
func (c *Context[C]) noteJumps(vpage uint64, page C) {
	p := page.page()
	for i := range p.jumped {
		if j := &p.jumped[i]; j.cache == &c.Jumps && (j.vpage == vpage || c.Code(j.vpage) != page && c.Code(j.vpage+mem.PageSize) != page) {
			j.vpage = vpage
			return
		}
	}
	p.jumped = append(p.jumped, jumpedAt{&c.Jumps, vpage})
}

// SetVariant forgets the jumps of any other.
func (c *Context[C]) SetVariant(variant int) {
	if j := &c.Jumps; j.Variant != variant {
		j.Clear()
		c.pairs.ForgetAllCode()
		j.Variant = variant
	}
}

// dropJumps forgets the jumps into a virtual page, which has a page of code.
func dropJumps[C Code](j *Jumps, vpage uint64, page C) {
	if j.parts == 0 {
		return
	}
	for off := range page.Targets(j.Variant) {
		j.drop(vpage + uint64(off))
	}
}

// addJumps enters all jumps that are known to a page of code, which is at a virtual page from
// now on: those that other processes have looked for.
func (s *Set[C]) addJumps(vpage uint64, page C) {
	j, some := &s.present.Jumps, false
	for off, code := range page.Targets(j.Variant) {
		if code != 0 {
			j.add(vpage+uint64(off), code)
			some = true
		}
	}
	if some {
		s.present.noteJumps(vpage, page)
	}
}

// DropJumpsTo forgets the jumps to a page of code.
func (w *Watch[C]) DropJumpsTo(page C) {
	p := page.page()
	for _, j := range p.jumped {
		dropJumps(j.cache, j.vpage, page)
	}
	p.jumped = nil
}

// DropJumps forgets all jumps.
func (w *Watch[C]) DropJumps() {
	for _, s := range w.sets {
		for i := range s.slots {
			s.slots[i].Jumps.Clear()
		}
	}
}
