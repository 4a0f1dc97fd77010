// SPDX-License-Identifier: Apache-2.0

package direct

import "slices"

// Page holds the translations of a page of code. They serve all Spaces, wherever these have the page.
//
// Code runs only where its page is bound: the frame has its address then. A jump to another page goes straight there, and the code
// asks whether it is bound, not where. For this holds in each Space: if a page is bound, all that it has edges to are expected at
// their distances, and none is bound elsewhere than where it is expected.
type Page struct {
	number uint16 // 0 until there is code
	labels []label
	taken  int     // of them
	has    offsets // of labels
	wanted offsets // that jumps lead to

	edges []edge
	from  []*Page // those with edges to this one
	links []*site // their jumps
}

// edge leads to a page that lies at a distance.
type edge struct {
	to       *Page
	distance int32
}

// offsets is a set of those in a page.
type offsets [pageSize / 64]uint64

func (o *offsets) add(off int32)      { o[off>>6] |= 1 << (off & 63) }
func (o *offsets) has(off int32) bool { return inPage(off) && o[off>>6]>>(off&63)&1 != 0 }

func inPage(off int32) bool { return uint32(off) < pageSize }

// A label is where jumps may enter code.
type label struct {
	at      int32 // in the Cache
	guarded int32 // where those from other pages do, or 0
	state         // that they must be in
	off     int16
	target  bool // it is in the lookups
}

// label returns that at an offset, or nil. It is valid until the next one is added.
func (p *Page) label(off int32) *label {
	if !p.has.has(off) {
		return nil
	}
	return p.place(int16(off))
}

// place is that of an offset among the labels, or the free one for it.
func (p *Page) place(off int16) *label {
	for i := int(off ^ off>>4); ; i++ {
		if l := &p.labels[i&(len(p.labels)-1)]; l.off == off || l.at == 0 {
			return l
		}
	}
}

func (p *Page) add(l label) {
	if p.taken++; 4*p.taken > 3*len(p.labels) {
		old := p.labels
		p.labels = make([]label, max(32, 2*len(old)))
		for _, l := range old {
			if l.at != 0 {
				*p.place(l.off) = l
			}
		}
	}
	p.has.add(int32(l.off))
	*p.place(l.off) = l
}

// number gives a page its own.
func (c *Cache) number(p *Page) {
	p.number = uint16(len(c.pages))
	c.pages = append(c.pages, p)
	for _, s := range c.spaces {
		s.frame.pages[p.number] = whereabouts{minus: unbound}
	}
}

// join notes that a link leads to a page other than its own.
func (c *Cache) join(link *site, to *Page, distance int32) {
	from, e := c.pages[link.page], edge{to, distance}
	i := slices.IndexFunc(from.edges, func(e edge) bool { return e.to == to })
	if i >= 0 && from.edges[i] != e {
		c.cut(to)
		i = -1
	}
	if to.links = append(to.links, link); i >= 0 {
		return
	}
	from.edges, to.from = append(from.edges, e), append(to.from, from)
	for _, s := range c.spaces {
		if s.where(from).va+uint64(distance) != s.where(to).va {
			s.Unbind(from)
		}
	}
}

// cut takes back all links from other pages to one.
func (c *Cache) cut(p *Page) {
	for _, link := range p.links {
		c.pointTo(link.jump, link.at)
	}
	for _, from := range p.from {
		from.edges = slices.DeleteFunc(from.edges, func(e edge) bool { return e.to == p })
	}
	p.links, p.from = nil, nil
}

// Drop is for a page that is stored to. It must not be used again.
func (c *Cache) Drop(p *Page) {
	c.cut(p)
	for _, s := range c.spaces {
		s.Unbind(p)
	}
	p.labels = nil
}

// unbound in whereabouts.minus makes 0 of no address that a jump looks for.
const unbound = 1 << 63

const numNumbers = 1 << 14

// numberIndex is where a frame has the number of the page at an address, unless another has taken its place.
func numberIndex(va uint64) uint64 { return (va>>pageShift ^ va>>26) % numNumbers }

func (s *Space) where(p *Page) *whereabouts { return &s.frame.pages[p.number] }

func (s *Space) isBound(p *Page, va uint64) bool { return s.where(p).minus == -va }

// boundAt returns the page that is bound at an address, if that is known.
func (s *Space) boundAt(va uint64) *Page {
	if n := int(s.frame.numbers[numberIndex(va)]); n != 0 && n < len(s.cache.pages) && s.isBound(s.cache.pages[n], va) {
		return s.cache.pages[n]
	}
	return nil
}

// bind says that the program may execute a page at an address, and reports whether translated code can.
func (s *Space) bind(p *Page, va uint64) bool {
	if p.number == 0 {
		s.cache.number(p)
	}
	if s.frame.numbers[numberIndex(va)] = p.number; s.isBound(p, va) {
		return true
	}
	distance, ok := s.zone(va)
	if !ok || va >= top-2*pageSize { // a call there may push what is no address
		return false
	}
	s.expect(p, va)
	for _, e := range p.edges {
		s.expect(e.to, va+uint64(e.distance))
	}
	*s.where(p) = whereabouts{va, -va, va + distance}
	return true
}

// expect unbinds all that would have a page elsewhere than at an address.
func (s *Space) expect(p *Page, va uint64) {
	if s.where(p).va == va {
		return
	}
	s.Unbind(p)
	for _, from := range p.from {
		s.Unbind(from)
	}
	s.where(p).va = va
}

// Unbind is for a page that may no longer lie where it did, UnbindAll for all.
func (s *Space) Unbind(p *Page) {
	if w := s.where(p); w.host != 0 {
		w.minus, w.host = unbound, 0
		s.forgetCalls()
	}
}

func (s *Space) UnbindAll() {
	for n := range s.cache.pages {
		w := &s.frame.pages[n]
		w.minus, w.host = unbound, 0
	}
	s.forgetCalls()
}
