// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// A jump of the guest is one of the host, straight to a label, where both are in the same state. Others leave when they are first taken. Go
// then translates a run that begins in their state, or writes a ramp to the label that is there.

// arrival is a jump that is to be led to an offset of a page.
type arrival struct {
	state
	off   int32
	by    way
	until int32 // the offset of a jump that leads back: all between may be a loop
}

// way is how a jump finds its page.
type way uint8

const (
	within  way = iota // it is its own
	across             // by an edge
	looking            // by the lookups, with the address in t1
)

// follow returns where the program goes on at an address. The site at which it has left, if any, need not leave again.
func (s *Space) follow(from *site, rip uint64) (l label, ok bool) {
	c := s.cache
	if c.stale || c.full() {
		c.empty()
		c.stats.Resets++
		from = nil
	}
	va := rip &^ (pageSize - 1)
	p, code := s.fetch(va)
	if p == nil {
		return l, false
	}
	a := arrival{state: plain, off: int32(rip - va)}
	switch {
	case from == nil:
	case from.why == unlent:
		return label{at: from.at + amd64.Rel32Len, state: from.state}, s.isBound(c.pages[from.page], rip-uint64(from.off))
	case from.why == stopped:
		if !s.arrived(c.pages[from.page], rip-uint64(from.off), from.off < 0) {
			return l, false
		}
	case from.why == lookedFor:
		s.lookFor(p, code, a)
	case from.why == straddled:
		return s.straddle(from, p, code, va)
	case from.why == linked:
		s.link(from, p, code)
	}
	if p.label(a.off) == nil {
		s.translate(p, code, a)
	}
	return *p.label(a.off), s.isBound(p, va)
}

// fetch binds the page of code at an address, or returns nil.
func (s *Space) fetch(va uint64) (*Page, []byte) {
	if p, code := s.program.Code(va); p != nil && s.bind(p, va) {
		return p, code
	}
	return nil, nil
}

// arrived is for code that has stopped in a page, perhaps since that was not bound where it was expected. It reports whether the next instruction is there as a whole.
func (s *Space) arrived(expected *Page, va uint64, straddles bool) bool {
	if straddles {
		if p, _ := s.fetch(va); p == nil {
			return false
		}
	}
	if p := s.boundAt(va); p != nil && p != expected {
		s.cache.cut(expected)
	}
	return true
}

// lookFor enters the code at an offset into the lookups.
func (s *Space) lookFor(p *Page, code []byte, a arrival) {
	if l := p.label(a.off); l == nil || !l.target {
		a.by = looking
		s.cache.addTarget(p, a.off, s.entrance(p, code, a))
		p.label(a.off).target = true
		s.cache.stats.Jumps++
	}
}

// link leads a jump to its place in a page.
func (s *Space) link(from *site, p *Page, code []byte) {
	c := s.cache
	a := arrival{state: from.state, off: from.off & (pageSize - 1)}
	switch {
	case inPage(from.off) != (p.number == from.page): // the page is there twice
		return
	case inPage(from.off):
		a.until = int32(from.from)
	default:
		a.by = across
		c.join(from, p, from.off-a.off)
	}
	c.lead(from, s.entrance(p, code, a))
}

// straddle leads a jump to an instruction that begins in its page, which is at va, and ends in the next. That is translated as part of the
// next one, for this jump alone: so both are bound when it runs.
func (s *Space) straddle(from *site, p *Page, code []byte, va uint64) (l label, ok bool) {
	c := s.cache
	behind, rest := s.fetch(va + pageSize)
	if behind == nil || behind == p || p.number != from.page {
		return l, false
	}
	c.join(from, behind, pageSize)
	n := copy(c.tr.straddler[:], code[from.off:])
	copy(c.tr.straddler[n:], rest[:isa.MaxLen])
	entrance := s.translate(behind, rest, arrival{state: from.state, off: from.off - pageSize, by: across})
	c.lead(from, entrance)
	return label{at: entrance, state: from.state}, true
}

// lead directs a link to code.
func (c *Cache) lead(link *site, code int32) {
	c.pointTo(link.jump, code)
	c.stats.Chained++
}

// entrance returns the code that a jump is to lead to, new code if need be.
func (s *Space) entrance(p *Page, code []byte, a arrival) int32 {
	l := p.label(a.off)
	if l == nil {
		return s.translate(p, code, a)
	}
	if at := l.entrance(a.state, a.by); at != 0 {
		return at
	}
	t := s.cache.begin()
	t.page = p
	t.BeginListing("direct entry stub", s.where(p).va+uint64(a.off))
	entrance, passed := t.ramp(a, a.since > l.since)
	if l.guarded == 0 && l.fits(passed.state) {
		l.guarded = passed.guarded
	}
	t.adapt(l.state)
	t.jumpTo(amd64.JMP32, l.at)
	s.cache.finish(core.Piece{VA: s.where(p).va + uint64(a.off), Beside: true})
	return entrance
}

// entrance is where a jump may go straight to, or 0.
func (l *label) entrance(from state, by way) int32 {
	switch {
	case l == nil || by == looking || !from.fits(l.state):
		return 0
	case by == across:
		return l.guarded
	}
	return l.at
}

// ramp writes what a jump passes before the guest's code: whether that is meant, and perhaps whether steps are left. It returns where
// this jump enters, and where others may.
func (t *translator) ramp(a arrival, checks bool) (entrance int32, l label) {
	l.state, l.off = a.state, int16(a.off)
	if l.undefined = 0; checks {
		l.owed, l.since = 0, anyTime
	}
	search := t.here()
	if a.by == looking {
		t.jumpTo(amd64.JMP32, t.cache.thunks.search)
	}
	out := t.here()
	if t.state = l.state; checks || a.by == across {
		t.leave(stopped, a.off)
	}
	entrance, t.state = t.here(), a.state
	t.adapt(l.state)
	switch a.by {
	case looking:
		t.Load(amd64.S64, t0, t.ofPage(minusAt))
		t.unlessZero(sum(t0, t1, -a.off), search)
	case across:
		l.guarded = t.here()
		t.Load(amd64.S64, t0, t.ofPage(boundAt))
		t.jumpShort(amd64.JRCXZ, out)
	}
	if l.at = t.here(); checks {
		t.checkFor(out)
	}
	t.forget()
	return entrance, l
}

// link notes that the jump that was written last leads to an offset, which may lie outside the page.
func (t *translator) link(w why, off, from int32) {
	t.links = append(t.links, site{jump: t.here(), off: off, state: t.state, from: int16(from), why: w})
}

// writeLinks leads the jumps of a run to their labels, or to sites. Those to other pages may be cut, and have both.
func (t *translator) writeLinks() {
	c := t.cache
	for i := range t.links {
		k := &t.links[i]
		p, l := t.find(k.off)
		if k.why == straddled {
			l = nil
		}
		if at := l.entrance(k.state, within); at != 0 && p == t.page {
			c.lead(k, at)
			continue
		}
		t.state = k.state
		link := t.leave(k.why, k.off)
		link.jump, link.from = k.jump, k.from
		c.pointTo(k.jump, link.at)
		if at := l.entrance(k.state, across); at != 0 {
			c.join(link, p, k.off&^(pageSize-1))
			c.lead(link, at)
		}
	}
}

// find returns the label at an offset from the page at hand, with its own page, if both are known.
func (t *translator) find(off int32) (*Page, *label) {
	p := t.page
	if !inPage(off) {
		if p = t.space.boundAt(t.space.where(p).va + uint64(off&^(pageSize-1))); p == nil {
			return nil, nil
		}
	}
	return p, p.label(off & (pageSize - 1))
}
