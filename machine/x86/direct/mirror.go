// SPDX-License-Identifier: Apache-2.0

package direct

// A mirror is what a Space has mapped. To map a page takes a hundred times as long as to look at its page table. So where a TLB forgets, the
// mirror only doubts: before the program runs again, it looks at what it has doubts about, and takes away what has changed.
type mirror struct {
	blocks    []*block
	byAddress map[uint64]*block // the guest's
	doubted   []*block
	doubtsAll bool
	wanted    zone // the page at which the program has faulted last, or none
}

// block is 2 MiB of a zone.
type block struct {
	zone
	other  *block // of the same addresses, in the fringe of another zone
	lo, hi int    // the pages in doubt
	pages  [blockPages]Mapping
}

const (
	blockPages = 512
	blockSize  = blockPages * pageSize
)

// Mapping is a page of RAM that a program may load from without anybody's notice, or 0.
type Mapping uint32

const (
	loads Mapping = 1 << iota
	Stores
	nextPage
)

// MappingOf is that of the page at an offset in RAM. With Stores it may be stored to, too.
func MappingOf(off uint64) Mapping { return Mapping(off>>pageShift)*nextPage | loads }

func (m Mapping) offset() uint64 { return uint64(m/nextPage) << pageShift }

// goesOn reports whether the host has one piece for two pages in a row.
func (m Mapping) goesOn(next Mapping) bool { return m|next == 0 || m+nextPage == next }

// Doubt says that Program.Data may have another answer for a page by now, DoubtAll for any.
func (s *Space) Doubt(va uint64) {
	if s.doubtsAll {
		return
	}
	i := int(va % blockSize / pageSize)
	for b := s.byAddress[va&^(blockSize-1)]; b != nil; b = b.other {
		if b.pages[i] != 0 {
			s.doubt(b, i, i+1)
		}
	}
}

func (s *Space) DoubtAll() { s.doubtsAll = true }

func (s *Space) doubt(b *block, lo, hi int) {
	if b.hi == 0 {
		s.doubted, b.lo = append(s.doubted, b), lo
	}
	b.lo, b.hi = min(b.lo, lo), max(b.hi, hi)
}

// update maps the page that was wanted and reports whether it had the time to leave no doubts. To look at page tables may raise new ones.
func (s *Space) update() bool {
	if s.wanted.host != 0 {
		s.show(s.wanted)
		s.wanted = zone{}
	}
	for s.doubtsAll || len(s.doubted) > 0 {
		if s.cache.Busy() {
			return false
		}
		if s.doubtsAll {
			s.doubtsAll = false
			for _, b := range s.blocks {
				s.doubt(b, 0, blockPages)
			}
			continue
		}
		last := len(s.doubted) - 1
		b := s.doubted[last]
		s.doubted = s.doubted[:last]
		s.review(b)
	}
	return true
}

// show maps a page, with those around it that lie around it in RAM too.
func (s *Space) show(page zone) {
	if page.va >= top {
		return
	}
	s.program.Table(page.va)
	m := s.program.Data(page.va)
	if m == 0 || !s.hasRoom() {
		return
	}
	b, lo := s.block(page), int(page.va%blockSize/pageSize)
	lacks := func(i int, m Mapping) bool { return b.pages[i] != m && s.program.Data(b.va+uint64(i)*pageSize) == m }
	if b.pages[lo] == m {
		return
	}
	hi := lo + 1
	for lo > 0 && lacks(lo-1, m-nextPage) {
		lo, m = lo-1, m-nextPage
	}
	for hi < blockPages && lacks(hi, m+Mapping(hi-lo)*nextPage) {
		hi++
	}
	if c, part := s.cache, m.offset()/blockSize; !c.shared[part] {
		c.shared[part] = true
		c.busy += shareCost
	}
	s.set(b, lo, hi, m)
}

// block returns that of a page, a new one if need be.
func (s *Space) block(page zone) *block {
	z := zone{page.host &^ (blockSize - 1), page.va &^ (blockSize - 1)}
	for b := s.byAddress[z.va]; b != nil; b = b.other {
		if b.zone == z {
			return b
		}
	}
	b := &block{zone: z, other: s.byAddress[z.va]}
	s.blocks, s.byAddress[z.va] = append(s.blocks, b), b
	s.count(blockPieces)
	return b
}

// blockPieces is what a block counts for: two at its ends, and the memory of its page table.
const blockPieces = 16

// review takes from the pages in doubt what the program no longer may do with them.
func (s *Space) review(b *block) {
	lo, hi := b.lo, b.hi
	b.hi = 0
	s.program.Table(b.va)
	s.charge(reviewCost * int64(hi-lo))
	for lo < hi {
		end, m := lo+1, s.left(b, lo)
		if m != b.pages[lo] {
			for last := m; end < hi; end++ {
				next := s.left(b, end)
				if !last.goesOn(next) {
					break
				}
				last = next
			}
			s.set(b, lo, end, m)
		}
		lo = end
	}
}

// left is what remains of a page's mapping.
func (s *Space) left(b *block, i int) Mapping {
	was := b.pages[i]
	if was == 0 {
		return 0
	}
	if is := s.program.Data(b.va + uint64(i)*pageSize); is|Stores == was|Stores {
		return is & was
	}
	return 0
}

// set makes one piece of some pages.
func (s *Space) set(b *block, lo, hi int, first Mapping) {
	if !s.hasRoom() {
		return
	}
	before := b.breaks(lo, hi)
	same := true // pages of RAM
	for i, m := lo, first; i < hi; i++ {
		same = same && b.pages[i]|Stores == m|Stores
		if b.pages[i] = m; m != 0 {
			m += nextPage
		}
	}
	s.count(b.breaks(lo, hi) - before)
	s.charge(mapCost)
	s.cache.stats.Mappings++
	mmu, host, n := s.cache.mmu, uintptr(b.host)+uintptr(lo)*pageSize, uintptr(hi-lo)*pageSize
	switch {
	case first == 0:
		s.charge(unmapCost * int64(before))
		s.refused = !mmu.Unmap(host, n)
	case same:
		s.refused = !mmu.Protect(host, n, first&Stores != 0)
	default:
		s.refused = !mmu.Map(host, n, first.offset(), first&Stores != 0)
	}
}

// breaks counts the pieces that begin at some pages, or right behind them.
func (b *block) breaks(lo, hi int) (n int) {
	for i := max(lo, 1); i <= min(hi, blockPages-1); i++ {
		if !b.pages[i-1].goesOn(b.pages[i]) {
			n++
		}
	}
	return n
}
