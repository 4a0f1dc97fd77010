// SPDX-License-Identifier: Apache-2.0

// Package tlb keeps what processors have found in page tables, for guests of any kind.
//
// No guest can notice it: a translation never outlives what it was made from. Pages of RAM that
// a walk has read are noted (see package mem), and a store to one drops what was made from the
// bytes that it changes. So a context is as good as new after any time away, and the
// instructions that flush a TLB have nothing to do.
//
//	Watch    of a machine: which translations were made from a page of RAM, or lead to it
//	Set      of a processor: the address spaces that it was in last
//	Context  of an address space, seen with one privilege
//
// # Why does the kernel's TLB survive a change of address space?
//
// Kernels give all root page tables the same upper half. If the old and new halves are equal when satp changes, the
// supervisor's translations stay valid, so starting and ending processes costs the kernel none of them.
package tlb

import (
	"iter"
	"math/bits"
)

// Code is a page of decoded instructions, as a guest's processors keep it: a pointer to what
// has a Page in it.
type Code interface {
	comparable
	page() *Page
	// Targets are the places at which a variant of its translated code can be entered, from
	// the beginning of the page, before which it may lie; and that code, or 0 where jumps find it
	// one by one.
	Targets(variant int) iter.Seq2[int, uintptr]
}

// Page is what this package keeps in a page of decoded instructions.
type Page struct {
	jumped []jumpedAt
}

// jumpedAt is a virtual page by which a jump cache may lead to a Page.
type jumpedAt struct {
	cache *Jumps
	vpage uint64
}

func (p *Page) page() *Page { return p } //nolint:unused // it makes a Code of what has a Page in it

// Pairs is what translated code remembers of a Context beside it: the pages that it used last.
type Pairs[C Code] interface {
	// ForgetPairs is called when entries are dropped.
	ForgetPairs()
	// ForgetCode is called when a page of code no longer lies where it did, and ForgetAllCode when none does.
	ForgetCode(page C)
	ForgetAllCode()
	// Ended is called when the address space seems to be no more. Only speed may depend on that.
	Ended()
}

// A Mirror has translations of a Context once more, and keeps them when others take their places there. It hears which may no longer hold.
type Mirror interface {
	Suspect(vpage uint64)
	SuspectAll()
	// HasStore reports whether it lets the stores to a virtual page go to an offset in RAM.
	HasStore(vpage, off uint64) bool
}

// A Context is the TLB of one address space seen with one privilege: arrays that are indexed
// by the virtual page number.
type Context[C Code] struct {
	Read  [ReadEntries]Entry // first, for short instructions
	Write [WriteEntries]Entry
	// What others have taken the place of, for translated code: by SecondIndex.
	ReadSecond, WriteSecond [SecondEntries]Entry
	// Tables are where stores to page tables go, by TableIndex: translated code may do those of 8 bytes, at a multiple of
	// that, where bit 0 of what is there is 0. Nothing can have been made from that.
	Tables [TableEntries]Entry

	exec  [execSets][execWays]execEntry[C]
	Jumps Jumps

	// Parts of the arrays that have entries: the others are as they were made, and mostly no memory of the host.
	reads, writes, codes uint64

	Mirror Mirror // of the lower half, or nil

	pairs Pairs[C]
	used  bool // ever: a new one must be cleared as a whole

	lostCode int // the pages of code that were dropped since the context was last entered

	low, high filled // pages of either half of the address space that were filled in
}

// Init must come before all else. Place is where translated code looks for an address in the
// jump cache, ways how many places of four it looks at.
func (c *Context[C]) Init(p Pairs[C], place func(va uint64) int, ways int) {
	c.pairs, c.Jumps.place, c.Jumps.ways = p, place, ways
}

// Sizes of the arrays.
const (
	ReadEntries  = 65536
	WriteEntries = 16384
	// Pages of code are in sets, the newest first. What is pushed out takes the jumps there with it: two that did so to each
	// other all the time would have no translated code.
	execSets = 4096
	execWays = 4
	// SecondEntries is for what two places are not enough for at times.
	SecondEntries = 1024
	TableEntries  = 64
)

// ReadIndex and WriteIndex are the places of an address: translated code finds them with two instructions.
func ReadIndex(va uint64) uint64  { return (va >> 12) % ReadEntries }
func WriteIndex(va uint64) uint64 { return (va >> 12) % WriteEntries }

// SecondIndex is the second place of either.
func SecondIndex(va uint64) uint64 { return (va>>12 ^ va>>19) % SecondEntries }

// TableIndex is the place in Tables.
func TableIndex(va uint64) uint64 { return (va >> 12) % TableEntries }

// HasTable reports whether an address is in one of the Tables.
func (c *Context[C]) HasTable(va uint64) bool {
	return c.Tables[TableIndex(va)].Tag == va>>12<<12
}

// parts is how many the arrays have.
const parts = 64

// enter puts a translation into its place, and what was there into its second one.
func enter(array []Entry, place uint64, filled *uint64, second *[SecondEntries]Entry, vpage, add uint64) {
	e := &array[place]
	if e.Add != 0 && e.Tag&NoTag == 0 && e.Tag != vpage {
		second[SecondIndex(e.Tag)] = *e
	}
	*e = Entry{vpage, add}
	*filled |= 1 << (place / uint64(len(array)/parts))
}

// empty clears the parts that have entries. An empty entry is 0, but where translated code may look for page 0: at its place,
// and at those of the pages beside it, for an access that begins there, or by a register that points there.
func empty(array []Entry, filled *uint64, second *[SecondEntries]Entry) {
	if *filled != 0 {
		*second = [SecondEntries]Entry{}
	}
	each(filled, len(array), func(from, to int) { clear(array[from:to]) })
	last := len(array) - 1
	array[0].Tag, array[1].Tag, array[last].Tag, second[0].Tag = noTag(0), noTag(1<<12), noTag(uint64(last)<<12), NoTag
}

// each goes through the parts of an array of so many entries that are set, and unsets them.
func each(set *uint64, entries int, do func(from, to int)) {
	for ; *set != 0; *set &= *set - 1 {
		from := bits.TrailingZeros64(*set) * (entries / parts)
		do(from, from+entries/parts)
	}
}

func forget(e *Entry, second *[SecondEntries]Entry, vpage uint64) {
	if e.Tag == vpage {
		e.Tag = noTag(vpage)
	}
	if s := &second[SecondIndex(vpage)]; s.Tag&^Watched == vpage {
		s.Tag = NoTag
	}
}

// Key is all that a translation depends on, but for memory.
type Key struct {
	Root   uint64 // physical address of the top page table, 0 without paging
	Rights uint16 // the guest's own: privilege, and what else decides about an access
	// Kernel is the level of the top page table where a kernel shares the tables of its upper
	// half among all address spaces, else 0.
	Kernel uint8
	Format Format
}

// Entry maps a virtual page to RAM: the host's address = virtual address + Add.
type Entry struct {
	Tag uint64 // page-aligned virtual address, or one with NoTag
	Add uint64
}

type execEntry[C Code] struct {
	tag  uint64
	page C
}

// NoTag equals no page's address, nor what translated code makes of an operand that should be
// aligned and isn't: that has bits 0 to 4.
const NoTag = 1 << 11

// Watched marks the tag of a page of which translated code must avoid some bytes.
const Watched = 1 << 10

// noTag is the tag of no page, at the place of one in Read or Write. Translated code that may not touch flags takes the difference of an
// address and a tag, and asks whether that is less than a page: so the tag is 16 MiB away from all that is looked for there.
func noTag(vpage uint64) uint64 { return vpage ^ 1<<24 | NoTag }

// filled lists virtual pages, so that a TLB in which little was used is cheap to clear. One
// may be listed twice.
type filled struct {
	n     int // more than len(pages) if not all are listed
	pages [512]uint64
}

func (f *filled) all() bool { return f.n <= len(f.pages) }

// note remembers that a page was filled in.
func (c *Context[C]) note(vpage uint64, upper bool) {
	f := &c.low
	if upper {
		f = &c.high
	}
	if f.n < len(f.pages) {
		f.pages[f.n] = vpage
	}
	f.n = min(f.n+1, len(f.pages)+1)
}

// Code is what is decoded at an address, or nil where that is to be looked for.
func (c *Context[C]) Code(va uint64) (page C) {
	if e := c.execEntry(va); e != nil {
		return e.page
	}
	return page
}

// execEntry is that of an address, or nil.
func (c *Context[C]) execEntry(va uint64) *execEntry[C] {
	var nothing C
	set := &c.exec[va>>12%execSets]
	for i := range set {
		if e := &set[i]; (e.tag^va)>>12 == 0 && e.page != nothing {
			return e
		}
	}
	return nil
}

// addCode makes room for a page of code, and returns its entry.
func (c *Context[C]) addCode(vpage uint64) *execEntry[C] {
	var nothing C
	place, free := vpage>>12%execSets, 0
	set := &c.exec[place]
	c.codes |= 1 << (place / (execSets / parts))
	for free < execWays-1 && set[free].page != nothing {
		free++
	}
	c.dropCode(&set[free])
	copy(set[1:free+1], set[:free])
	return &set[0]
}

// Clear forgets everything.
func (c *Context[C]) Clear() {
	if c.used && c.low.all() && c.high.all() {
		c.clearHalf(&c.low)
		c.clearHalf(&c.high)
		return
	}
	c.used = true
	empty(c.Read[:], &c.reads, &c.ReadSecond)
	c.clearWrites()
	each(&c.codes, execSets, func(from, to int) { clear(c.exec[from:to]) })
	c.pairs.ForgetAllCode()
	c.Jumps.Clear()
	c.low.n, c.high.n = 0, 0
}

// clearLow forgets the lower half of the address space.
func (c *Context[C]) clearLow() {
	if c.low.all() {
		c.clearHalf(&c.low)
	} else {
		c.Clear()
	}
}

func (c *Context[C]) clearHalf(f *filled) {
	c.suspectAll()
	for _, vpage := range f.pages[:f.n] {
		c.drop(vpage)
	}
	f.n = 0
}

func (c *Context[C]) suspectAll() {
	if c.Mirror != nil {
		c.Mirror.SuspectAll()
	}
}

func (c *Context[C]) clearWrites() {
	c.suspectAll()
	c.pairs.ForgetPairs()
	empty(c.Write[:], &c.writes, &c.WriteSecond)
	for i := range c.Tables {
		c.Tables[i] = Entry{Tag: NoTag}
	}
}

// dropStores forgets where stores to some virtual pages go.
func (c *Context[C]) dropStores(vpages [2]uint64) {
	for _, vpage := range vpages {
		if vpage != noPage {
			c.dropStore(vpage)
		}
	}
	c.pairs.ForgetPairs()
}

func (c *Context[C]) hasStore(e Entry) bool {
	second := c.WriteSecond[SecondIndex(e.Tag)]
	second.Tag &^= Watched
	return c.Write[WriteIndex(e.Tag)] == e || second == e || c.Tables[TableIndex(e.Tag)] == e
}

func (c *Context[C]) dropStore(vpage uint64) {
	if c.Mirror != nil {
		c.Mirror.Suspect(vpage)
	}
	forget(&c.Write[WriteIndex(vpage)], &c.WriteSecond, vpage)
	if e := &c.Tables[TableIndex(vpage)]; e.Tag == vpage {
		e.Tag = NoTag
	}
}

// dropCode forgets all ways to a page of code.
func (c *Context[C]) dropCode(e *execEntry[C]) {
	var nothing C
	if e.page != nothing {
		dropJumps(&c.Jumps, e.tag, e.page)
		c.pairs.ForgetCode(e.page)
	}
}

// drop forgets the translation of one virtual page.
func (c *Context[C]) drop(vpage uint64) {
	forget(&c.Read[ReadIndex(vpage)], &c.ReadSecond, vpage)
	c.dropStore(vpage)
	if e := c.execEntry(vpage); e != nil {
		c.dropCode(e)
		*e = execEntry[C]{}
		c.lostCode++
	}
	c.pairs.ForgetPairs()
}
