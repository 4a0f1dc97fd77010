// SPDX-License-Identifier: Apache-2.0

package direct

import "tandem/machine/jit/amd64"

// A site is a place where Go may take over: an instruction that may fault, or a call of the thunk leave.
type site struct {
	at  int32 // in the Cache; it reaches to the next site
	off int32 // of the guest's instruction that comes next, from its page
	state
	jump int32 // of a link: where its jump ends
	from int16 // and the offset of the guest's
	page uint16
	why  why
}

// why says what a site is.
type why uint8

const (
	access      why = iota // to memory, or a division
	repeated               // REP MOVS or STOS, with the host's addresses in its registers
	interpreted            // an instruction that is not copied
	unlent                 // one of the x87 unit
	stopped                // few steps are left, the page is not bound, or the stack is in another zone
	linked                 // a jump that Go has yet to lead to its label
	straddled              // the same, to an instruction that ends in the next page
	lookedFor              // a jump has found no code for the address in t1
)

// sites are those of a Cache, in the order of their places.
type sites struct {
	chunks []*[sitesChunk]site
	n      int32
	before []int32 // how many lie before each multiple of sitesApart
}

const (
	sitesChunk = 4096
	sitesApart = 128
)

func (s *sites) reset() { s.n, s.before = 0, s.before[:0] }

func (s *sites) get(i int32) *site { return &s.chunks[uint32(i)/sitesChunk][uint32(i)%sitesChunk] }

func (s *sites) add(x site) *site {
	if int(s.n) == len(s.chunks)*sitesChunk {
		s.chunks = append(s.chunks, new([sitesChunk]site))
	}
	for len(s.before)*sitesApart <= int(x.at) {
		s.before = append(s.before, s.n)
	}
	p := s.get(s.n)
	*p = x
	s.n++
	return p
}

// find returns the site that a place belongs to.
func (s *sites) find(place int32) *site {
	i := s.before[min(int(place/sitesApart), len(s.before)-1)]
	for i < s.n && s.get(i).at <= place {
		i++
	}
	return s.get(i - 1)
}

// mark makes a site of what comes next.
func (t *translator) mark(w why, off int32) *site {
	return t.cache.sites.add(site{at: t.here(), off: off, state: t.state, page: t.page.number, why: w})
}

// leave writes a site that calls the thunk.
func (t *translator) leave(w why, off int32) *site {
	s := t.mark(w, off)
	t.jumpTo(amd64.CALL32, t.cache.thunks.leave)
	return s
}

// leaveUnlessZero does so unless t0 is 0.
func (t *translator) leaveUnlessZero(w why, off int32) {
	t.Jump8(amd64.JRCXZ, amd64.Rel32Len)
	t.leave(w, off)
}
