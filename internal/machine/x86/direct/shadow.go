// SPDX-License-Identifier: Apache-2.0

package direct

// shadow records what a Space has mapped, like a shadow page table. Mapping a page takes a hundred times as
// long as reading its page table entry. So where a TLB would drop an entry, the shadow only marks it as
// suspect. Before the program runs again, the suspect pages are compared with the page tables, and those that
// have changed are unmapped or made read-only.
type shadow struct {
	blocks     []*block
	byAddress  map[uint64]*block // by guest address
	suspect    []*block
	allSuspect bool
	faulted    address // the page of the program's last fault, or the zero value
}

// address is a guest address together with the host address at which it is mapped.
type address struct{ host, va uint64 }

// block records the mappings of 2 MiB of addresses.
type block struct {
	address // of its first page
	// other is the next block for the same guest addresses. Addresses near the edge of a zone are also
	// mapped in the guard region of the neighbouring zone.
	other  *block
	lo, hi int // the suspect pages are [lo, hi); hi is 0 unless the block is in shadow.suspect
	pages  [blockPages]Mapping
}

const (
	blockPages = 512
	blockSize  = blockPages * pageSize
)

// Mapping is an entry of the shadow page table: the number of a page of RAM times onePage, plus the rights
// that the program can use without any side effect. It is 0 for a page that is not mapped.
type Mapping uint32

const (
	readable Mapping = 1 << iota
	Stores
	onePage // the unit of the page number
)

// MappingOf returns the read-only Mapping of the page at an offset in RAM. Add Stores to make it writable.
func MappingOf(off uint64) Mapping { return Mapping(off>>pageShift)*onePage | readable }

func (m Mapping) offset() uint64 { return uint64(m/onePage) << pageShift }

// continuedBy reports whether one host mapping covers two consecutive pages, or both are unmapped.
func (m Mapping) continuedBy(next Mapping) bool { return m|next == 0 || m+onePage == next }

// Suspect marks a page as suspect, because the guest's translation of it may have changed. SuspectAll marks all pages.
func (s *Space) Suspect(va uint64) {
	if s.allSuspect {
		return
	}
	i := int(va % blockSize / pageSize)
	for b := s.byAddress[va&^(blockSize-1)]; b != nil; b = b.other {
		if b.pages[i] != 0 {
			s.markSuspect(b, i, i+1)
		}
	}
}

func (s *Space) SuspectAll() { s.allSuspect = true }

// HasStore reports whether a page is mapped for stores to an offset in RAM.
func (s *Space) HasStore(va, off uint64) bool {
	for b := s.byAddress[va&^(blockSize-1)]; b != nil; b = b.other {
		if b.pages[va%blockSize/pageSize] == MappingOf(off)|Stores {
			return true
		}
	}
	return false
}

func (s *Space) markSuspect(b *block, lo, hi int) {
	if b.hi == 0 {
		s.suspect, b.lo = append(s.suspect, b), lo
	}
	b.lo, b.hi = min(b.lo, lo), max(b.hi, hi)
}

// update maps the page of the last fault and revalidates the suspect pages. It returns false if it
// stopped early because its time budget is used up (see Cache.Busy). Reading a page table write-protects the
// page that holds it, which may make further pages suspect.
func (s *Space) update() bool {
	if s.faulted.host != 0 {
		s.mapPage(s.faulted)
		s.faulted = address{}
	}
	for s.allSuspect || len(s.suspect) > 0 {
		if s.cache.Busy() {
			return false
		}
		if s.allSuspect {
			s.allSuspect = false
			for _, b := range s.blocks {
				s.markSuspect(b, 0, blockPages)
			}
			continue
		}
		last := len(s.suspect) - 1
		b := s.suspect[last]
		s.suspect = s.suspect[:last]
		s.revalidate(b)
	}
	return true
}

// mapPage maps a page, together with the neighbouring pages that are also its neighbours in RAM.
func (s *Space) mapPage(page address) {
	if page.va >= userTop {
		return
	}
	s.program.SelectTable(page.va)
	m := s.program.Translate(page.va)
	if m == 0 || !s.hasRoom() {
		return
	}
	b, lo := s.block(page), int(page.va%blockSize/pageSize)
	// shouldMap reports whether the guest maps page i to m, and the host does not yet.
	shouldMap := func(i int, m Mapping) bool {
		return b.pages[i] != m && s.program.Translate(b.va+uint64(i)*pageSize) == m
	}
	if b.pages[lo] == m {
		return
	}
	hi := lo + 1
	for lo > 0 && shouldMap(lo-1, m-onePage) {
		lo, m = lo-1, m-onePage
	}
	for hi < blockPages && shouldMap(hi, m+Mapping(hi-lo)*onePage) {
		hi++
	}
	if c, part := s.cache, m.offset()/blockSize; !c.touched[part] {
		c.touched[part] = true
		c.busy += firstTouchCost // the host copies these 2 MiB of RAM into a file that it can map twice
	}
	s.set(b, lo, hi, m)
}

// block returns the block that contains a page, and creates it if necessary.
func (s *Space) block(page address) *block {
	z := address{page.host &^ (blockSize - 1), page.va &^ (blockSize - 1)}
	for b := s.byAddress[z.va]; b != nil; b = b.other {
		if b.address == z {
			return b
		}
	}
	b := &block{address: z, other: s.byAddress[z.va]}
	s.blocks, s.byAddress[z.va] = append(s.blocks, b), b
	s.countMappings(blockMappings)
	return b
}

// blockMappings is how much a block counts towards the limit on host mappings: 2 for its edges, and 14 that
// stand for the memory of the host's page table.
const blockMappings = 16

// revalidate removes from a block's suspect pages the rights that the program no longer has.
func (s *Space) revalidate(b *block) {
	lo, hi := b.lo, b.hi
	b.hi = 0
	s.program.SelectTable(b.va)
	s.charge(revalidateCost * int64(hi-lo))
	for lo < hi {
		end, m := lo+1, s.stillValid(b, lo)
		if m != b.pages[lo] {
			for last := m; end < hi; end++ {
				next := s.stillValid(b, end)
				if !last.continuedBy(next) {
					break
				}
				last = next
			}
			s.set(b, lo, end, m)
		}
		lo = end
	}
}

// stillValid returns the part of a page's mapping that the page tables still allow.
func (s *Space) stillValid(b *block, i int) Mapping {
	was := b.pages[i]
	if was == 0 {
		return 0
	}
	if is := s.program.Translate(b.va + uint64(i)*pageSize); is|Stores == was|Stores {
		return is & was // the same page of RAM: keep the rights that both have
	}
	return 0
}

// set maps, protects or unmaps the pages from lo to hi as one host mapping.
func (s *Space) set(b *block, lo, hi int, first Mapping) {
	if !s.hasRoom() {
		return
	}
	before := b.boundaries(lo, hi)
	same := true // the pages of RAM are the same, and only the rights change
	for i, m := lo, first; i < hi; i++ {
		same = same && b.pages[i]|Stores == m|Stores
		if b.pages[i] = m; m != 0 {
			m += onePage
		}
	}
	s.countMappings(b.boundaries(lo, hi) - before)
	s.charge(s.cache.Prices().Map)
	s.cache.stats.Mappings++
	mmu, host, n := s.cache.mmu, uintptr(b.host)+uintptr(lo)*pageSize, uintptr(hi-lo)*pageSize
	switch {
	case first == 0:
		s.charge(s.cache.Prices().Unmap * int64(before))
		s.refused = !mmu.Unmap(host, n)
	case same:
		s.refused = !mmu.Protect(host, n, first&Stores != 0)
	default:
		s.refused = !mmu.Map(host, n, first.offset(), first&Stores != 0)
	}
}

// boundaries counts the places from page lo to page hi at which a host mapping begins or ends, except for the
// block's own edges.
func (b *block) boundaries(lo, hi int) (n int) {
	for i := max(lo, 1); i <= min(hi, blockPages-1); i++ {
		if !b.pages[i-1].continuedBy(b.pages[i]) {
			n++
		}
	}
	return n
}
