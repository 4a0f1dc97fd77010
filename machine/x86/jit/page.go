// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"iter"
	"slices"
)

// Page holds the translations of one page of code: its heads in a hash table of their offsets, those of
// neighbours beside each other.
type Page struct {
	cache   *Cache
	heads   []head // a power of two of them, or none
	taken   int
	targets []head                    // those that are, side by side: each new process asks for them
	near    [pageSize / 8 / 64]uint64 // a bit for each 8 bytes, set if a head that is not narrow is there
}

// head is an offset in a page at which a trace begins, or at which one would if it were hot.
type head struct {
	at     int32  // of the trace in the Cache, 0 for none
	links  int32  // the first of the jumps to it, in Cache.links
	key    uint16 // the offset plus 1, 0 if the place is free
	target bool   // of jumps that look for it
	tried  bool   // see GoRound
}

// jump is one from a trace to another, or to where that will be.
type jump struct {
	place int32 // of the displacement
	next  int32
}

// NewPage returns a Page without translations.
func (c *Cache) NewPage() *Page { return &Page{cache: c} }

// Entry returns the address of the translation at an offset of the page, or 0.
func (p *Page) Entry(off uint16) uintptr {
	if h := p.find(off); h != nil && h.at != 0 {
		return p.cache.base + uintptr(h.at)
	}
	return 0
}

// Target is Entry for a jump that looks for it: from now on it is among the Targets.
func (p *Page) Target(off uint16) uintptr {
	h := p.find(off)
	if h == nil || h.at == 0 {
		return 0
	}
	if !h.target {
		h.target, p.targets = true, append(p.targets, *h)
	}
	return p.cache.base + uintptr(h.at)
}

// Targets are the offsets that Target was asked for, and what it said.
func (p *Page) Targets() iter.Seq2[uint16, uintptr] {
	return func(yield func(off uint16, code uintptr) bool) {
		for _, h := range p.targets {
			if !yield(h.key-1, p.cache.base+uintptr(h.at)) {
				return
			}
		}
	}
}

// find returns the head at an offset, or nil.
func (p *Page) find(off uint16) *head {
	if len(p.heads) == 0 {
		return nil
	}
	if h := p.place(off); h.key != 0 {
		return h
	}
	return nil
}

// place is that of an offset, or the free one for it. There is one.
func (p *Page) place(off uint16) *head {
	for i := int(off ^ off>>12); ; i++ {
		if h := &p.heads[i&(len(p.heads)-1)]; h.key == off+1 || h.key == 0 {
			return h
		}
	}
}

// head returns that at an offset, a new one if there is none.
func (p *Page) head(off uint16) *head {
	if h := p.find(off); h != nil {
		return h
	}
	if p.taken++; 2*p.taken > len(p.heads) {
		old := p.heads
		p.heads = make([]head, max(4, 2*len(old)))
		for _, h := range old {
			if h.key != 0 {
				*p.place(h.key - 1) = h
			}
		}
	}
	if off < pageSize {
		p.near[off>>9] |= 1 << (off >> 3 & 63)
	}
	h := p.place(off)
	h.key = off + 1
	return h
}

// enter makes the trace at a place of the Cache that of an offset, and tells all jumps to it.
func (p *Page) enter(off uint16, at int32) {
	c, h := p.cache, p.head(off)
	if h.at = at; h.target {
		p.targets[slices.IndexFunc(p.targets, func(t head) bool { return t.key == h.key })].at = at
	}
	for n := h.links; n != 0; n = c.links[n].next {
		c.Stats.Chained++
		c.tr.pointTo(int(c.links[n].place), int(at))
	}
}

// link points the jump whose displacement is at place to the trace of an offset, now or once
// there is one.
func (p *Page) link(off uint16, place int32) {
	c, h := p.cache, p.head(off)
	if h.at != 0 {
		c.Stats.Chained++
		c.tr.pointTo(int(place), int(h.at))
	}
	c.links = append(c.links, jump{place, h.links})
	h.links = int32(len(c.links) - 1)
}

// wanted reports whether there is a trace at an offset, or a jump that waits for one.
func (p *Page) wanted(off uint16) bool {
	if off < pageSize && p.near[off>>9]>>(off>>3&63)&1 == 0 {
		return false
	}
	h := p.find(off)
	return h != nil && (h.at != 0 || h.links != 0)
}
