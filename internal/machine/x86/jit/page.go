// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"iter"
	"slices"
)

// Page holds the translations of one page of code, in a hash table by offset in which neighbouring offsets
// have neighbouring slots.
type Page struct {
	cache   *Cache
	entries []entry // the length is 0 or a power of two
	count   int
	targets []entry                   // a dense copy of the entries that are targets, which each new process reads
	near    [pageSize / 8 / 64]uint64 // a bit for each 8 bytes, set if an entry that is not windowless is there
}

// entry is an offset in a page at which a trace starts, or would start if it were hot.
type entry struct {
	at     int32  // the trace's offset in the Cache, or 0
	links  int32  // the first of the jumps to it, as an index into Cache.links
	key    uint16 // the offset plus 1, or 0 if the slot is free
	target bool   // indirect jumps go to it
	tried  bool   // OptimizeLoop has tried it
}

// linkSite is a jump from one trace to another, which may not exist yet.
type linkSite struct {
	place int32 // the offset of its displacement in the Cache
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

// AddTarget makes Targets include the trace at an offset, if there is one.
func (p *Page) AddTarget(off uint16) {
	if h := p.find(off); h != nil && h.at != 0 && !h.target {
		h.target, p.targets = true, append(p.targets, *h)
	}
}

// Targets returns the offsets that a jump cache may have, with the addresses of their code.
func (p *Page) Targets() iter.Seq2[uint16, uintptr] {
	return func(yield func(off uint16, code uintptr) bool) {
		for _, h := range p.targets {
			if !yield(h.key-1, p.cache.base+uintptr(h.at)) {
				return
			}
		}
	}
}

// find returns the entry for an offset, or nil.
func (p *Page) find(off uint16) *entry {
	if len(p.entries) == 0 {
		return nil
	}
	if h := p.slot(off); h.key != 0 {
		return h
	}
	return nil
}

// slot returns the slot that has the entry for an offset, or the free slot for it. The table is never full.
func (p *Page) slot(off uint16) *entry {
	for i := int(off ^ off>>12); ; i++ {
		if h := &p.entries[i&(len(p.entries)-1)]; h.key == off+1 || h.key == 0 {
			return h
		}
	}
}

// entryFor returns the entry for an offset, and creates it if necessary.
func (p *Page) entryFor(off uint16) *entry {
	if h := p.find(off); h != nil {
		return h
	}
	if p.count++; 2*p.count > len(p.entries) {
		old := p.entries
		p.entries = make([]entry, max(4, 2*len(old)))
		for _, h := range old {
			if h.key != 0 {
				*p.slot(h.key - 1) = h
			}
		}
	}
	if off < pageSize {
		p.near[off>>9] |= 1 << (off >> 3 & 63)
	}
	h := p.slot(off)
	h.key = off + 1
	return h
}

// setTrace records the trace for an offset, and patches all jumps to that offset.
func (p *Page) setTrace(off uint16, at int32) {
	c, h := p.cache, p.entryFor(off)
	if h.at = at; h.target {
		p.targets[slices.IndexFunc(p.targets, func(t entry) bool { return t.key == h.key })].at = at
	}
	for n := h.links; n != 0; n = c.links[n].next {
		c.Stats.Chained++
		c.tr.patchJump(int(c.links[n].place), int(at))
	}
}

// link patches the jump whose displacement is at place to go to the trace for an offset, now or once that
// trace exists.
func (p *Page) link(off uint16, place int32) {
	c, h := p.cache, p.entryFor(off)
	if h.at != 0 {
		c.Stats.Chained++
		c.tr.patchJump(int(place), int(h.at))
	}
	c.links = append(c.links, linkSite{place, h.links})
	h.links = int32(len(c.links) - 1)
}

// wanted reports whether an offset has a trace, or a jump that waits for one.
func (p *Page) wanted(off uint16) bool {
	if off < pageSize && p.near[off>>9]>>(off>>3&63)&1 == 0 {
		return false
	}
	h := p.find(off)
	return h != nil && (h.at != 0 || h.links != 0)
}
