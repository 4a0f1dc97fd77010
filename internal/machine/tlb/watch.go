// SPDX-License-Identifier: Apache-2.0

package tlb

import (
	"slices"

	"tandem/internal/machine/mem"
)

// Watch keeps the TLBs of a machine's processors true to memory: it is the part of a
// mem.Watcher that hears of stores to page tables.
type Watch[C Code] struct {
	// Kernel is told when translations of the upper half no longer hold, unless it is nil.
	Kernel   KernelMirror
	mirrored uint64 // the root table that it is used with

	ram      *mem.RAM
	sets     []*Set[C]
	contexts int // that each may have
	walks    []walked
	fills    []stored
	// Marks in walks and fills count only while they carry these generations.
	walkGen, fillGen uint32
	marking          bool
}

// Join gives a processor its Set. All join before SetRAM.
func (w *Watch[C]) Join(s *Set[C], cpu Processor) {
	s.watch, s.cpu = w, cpu
	w.sets = append(w.sets, s)
}

// SetRAM says what is watched.
func (w *Watch[C]) SetRAM(r *mem.RAM) {
	w.ram, w.walkGen, w.fillGen = r, 1, 1
	w.contexts = min(max(int(r.Size()/perContext)/len(w.sets), fewContexts), manyContexts)
	w.walks, w.fills = make([]walked, r.Pages()), make([]stored, r.Pages())
}

// walked is what was translated through a page of RAM, so that a store to that page forgets
// no more than it must.
type walked struct {
	gen    uint32
	level  uint8
	top    bool   // it was the root
	stores uint8  // since the page was last walked
	walks  uint8  // that have read it, up to 255
	many   bool   // as table of more than one range, level or kind
	any    bool   // by more than one root
	format Format // TwoLevels if it ever had that
	base   uint64
	root   uint64
}

// maxStores is how many stores to a leaf table in a row, with no walk in between, make it
// likely that it is one no longer.
const maxStores = 64

// minStores is the limit for a table that few walks have read.
const minStores = 4

// storeLimit is how many stores in a row make the Watch give up a leaf table. Each watched store
// costs about as much as two walks, and giving up costs at most the walks that have read the table.
func (t *walked) storeLimit() uint8 { return min(minStores+t.walks/2, maxStores) }

// Path is the page tables that one walk read, from the root down.
type Path struct {
	n      int
	pages  [5]mem.PFN
	levels [5]uint8
}

// Add notes a table; those of level 0 map pages of 4 KiB.
func (p *Path) Add(page mem.PFN, level uint8) {
	p.pages[p.n], p.levels[p.n] = page, level
	p.n++
}

// note remembers what a translation of va in the context of a key was made from.
func (w *Watch[C]) note(path *Path, va uint64, key Key) {
	for i, p := range path.pages[:path.n] {
		w.noteWalk(p, key.Format, path.levels[i], i == 0, va, key.Root)
	}
}

func (w *Watch[C]) noteWalk(p mem.PFN, f Format, level uint8, top bool, va, root uint64) {
	base := uint64(0)
	if !top {
		base = f.base(va, level)
	}
	t := &w.walks[p]
	if t.gen != w.walkGen {
		// What the upper halves of several roots lead to serves them all.
		*t = walked{gen: w.walkGen, level: level, top: top, format: f, base: base, root: root, any: f.isUpper(base)}
		w.ram.AddNote(p, mem.Walk)
		w.DropStores(p)
	} else {
		t.many = t.many || t.level != level || t.base != base || t.top != top || t.format != f
		t.any = t.any || t.root != root
		if f == TwoLevels && t.format != f {
			t.format = f
			w.DropStores(p)
		}
	}
	t.stores, t.walks = 0, min(t.walks, 254)+1
}

// WalkWritten implements mem.Watcher. Only a valid entry can have been used, which has bit 0
// for all guests: making a new mapping drops nothing.
func (w *Watch[C]) WalkWritten(p mem.PFN, off, n uint64) (keep bool) {
	t := &w.walks[p]
	if t.gen != w.walkGen {
		return false
	}
	if w.marking {
		return true
	}
	page, size := uint64(p)<<mem.PageShift, t.format.entrySize()
	for i := off &^ (size - 1); i < off+n; i += size {
		if w.ram.Ptr().Load8(page+i)&valid == 0 {
			continue
		}
		switch {
		case t.many:
			w.Flush()
			return false
		case t.hasRoots():
			f := &formats[PAE]
			w.dropRoots(page+i&^(f.rootEnd-1), f.rootEnd, i%f.rootEnd >= f.upperEntry)
		case t.level > 0:
			if !w.dropTable(t, page, i) {
				w.unwatch(p)
				return false
			}
		default:
			w.dropMapped(t, t.base+i/size<<mem.PageShift)
		}
	}
	if off <= 8 && off+n == mem.PageSize { // all is new: it is no table any longer
		w.unwatch(p)
		return false
	}
	switch t.stores++; {
	case t.hasRoots() && !t.many && t.stores >= maxStores:
		w.dropRoots(page, mem.PageSize, true)
		w.unwatch(p)
		return false
	case t.level > 0, t.many && t.stores < maxStores:
		return true
	case t.many: // t.base is only one of the ranges that it maps
		w.Flush()
		return false
	case t.stores < t.storeLimit() && (t.stores > 1 || w.inUse(t)):
		return true
	}
	w.dropLeafTable(t, page)
	w.unwatch(p)
	return false
}

// valid is the bit of an entry that must be set for it to be used.
const valid = 1

// hasRoots reports whether the page has root tables of PAE, of which many fit in one page.
func (t *walked) hasRoots() bool { return t.top && t.format == PAE }

// dropRoots forgets the contexts whose root table starts in the n bytes at an offset in RAM. A kernel keeps its
// upper half unless both is set.
func (w *Watch[C]) dropRoots(off, n uint64, both bool) {
	from := w.ram.Physical(off)
	for _, s := range w.sets {
		for i := range s.slots {
			switch c := &s.slots[i]; {
			case !c.live || c.key.Root-from >= n:
			case both || c.key.Kernel == 0:
				s.flush(c)
			default:
				c.clearLow()
			}
		}
		s.cpu.Resample()
	}
}

// hasLong reports whether a page is known for a table, with no entries but those of 8 bytes.
func (w *Watch[C]) hasLong(p mem.PFN) bool {
	t := &w.walks[p]
	return t.gen == w.walkGen && t.format != TwoLevels
}

// Mark comes before a walk sets accessed and dirty bits of an entry in RAM: what is mapped stays
// as it is.
func (w *Watch[C]) Mark(off uint64) {
	w.marking = true
	w.ram.Touch(off, 4)
	w.marking = false
}

// serves reports whether a context may have been filled through a table.
func serves[C Code](t *walked, c *slot[C]) bool { return c.live && (t.any || c.key.Root == t.root) }

// dropMapped forgets what a leaf table maps at a virtual page.
func (w *Watch[C]) dropMapped(t *walked, vpage uint64) {
	if w.Kernel != nil && int64(vpage) < 0 {
		w.Kernel.Drop(vpage)
	}
	for _, s := range w.sets {
		for i := range s.slots {
			if c := &s.slots[i]; serves(t, c) {
				c.drop(vpage)
				s.giveUpIfTornDown(c)
			}
		}
		s.cpu.Resample()
	}
}

// dropLeafTable forgets all that the leaf table at an offset in RAM maps. Only its valid entries can be in a TLB.
func (w *Watch[C]) dropLeafTable(t *walked, page uint64) {
	for n := uint64(0); w.Kernel != nil && int64(t.base) < 0 && n < mem.PageSize/8; n++ {
		w.Kernel.Drop(t.base + n<<mem.PageShift)
	}
	size := t.format.entrySize()
	for _, s := range w.sets {
		for i := range s.slots {
			c := &s.slots[i]
			if !mayHave(t, c) {
				continue
			}
			for n := range mem.PageSize / size {
				if w.ram.Ptr().Load8(page+size*n)&valid == 0 {
					continue
				}
				if c.drop(t.base + n<<mem.PageShift); s.giveUpIfTornDown(c) {
					break
				}
			}
		}
		s.cpu.Resample()
	}
}

// dropTable forgets the half of the address space that an entry of a table that is no leaf is
// in, and reports whether the page is to be watched still: a root as long as it may have
// served the other half.
func (w *Watch[C]) dropTable(t *walked, page, off uint64) (keep bool) {
	upper := t.format.isUpper(t.base)
	if t.top {
		upper = off >= formats[t.format].upperEntry
	}
	if upper && (!t.top || w.ram.Physical(page) == w.mirrored) { // the root of each process that has ended is overwritten
		w.clearKernel()
	}
	for _, s := range w.sets {
		for i := range s.slots {
			c := &s.slots[i]
			switch {
			case !serves(t, c):
			case upper:
				s.flush(c)
			default:
				if t.top && w.isLast(page, off) {
					c.pairs.Ended()
				}
				c.clearLow()
				keep = keep || t.top
			}
		}
		s.cpu.Resample()
	}
	return keep
}

// isLast reports whether the lower half of a root table has no valid entry but one.
func (w *Watch[C]) isLast(page, off uint64) bool {
	for i := uint64(0); i < mem.PageSize/2; i += 8 {
		if i != off && w.ram.Ptr().Load64(page+i)&1 != 0 {
			return false
		}
	}
	return true
}

// Flush forgets every translation of all processors, and so all marks on page table pages.
func (w *Watch[C]) Flush() {
	for _, s := range w.sets {
		s.Flush()
	}
	w.clearKernel()
	w.walkGen++
	w.fillGen++
}

// DropWrites implements mem.Watcher.
func (w *Watch[C]) DropWrites() {
	w.clearKernel()
	w.clearWrites()
}

// clearWrites forgets the write entries of all TLBs. It leaves the KernelMirror alone, which is costly to fill again.
func (w *Watch[C]) clearWrites() {
	for _, s := range w.sets {
		for i := range s.slots {
			if c := &s.slots[i]; c.live {
				c.clearWrites()
			}
		}
		s.cpu.Resample()
	}
	w.fillGen++
}

// stored is where a page of RAM has write entries, so that they can be taken back when the
// page gets a note.
type stored struct {
	gen    uint32
	slots  uint32    // the bits of those that may have the entries
	vpages [2]uint64 // or noPage; the first is manyPages if not all are listed
}

const noPage, manyPages = 1, 2

// bit stands for the slot in a stored. Several slots may have the same.
func (c *slot[C]) bit() uint32 { return 1 << (c.number % 32) }

func (w *Watch[C]) noteStores(c *slot[C], p mem.PFN, vpage uint64) {
	f := &w.fills[p]
	if f.gen != w.fillGen {
		*f = stored{gen: w.fillGen, vpages: [2]uint64{vpage, noPage}}
	}
	f.slots |= c.bit()
	switch free := slices.Index(f.vpages[:], noPage); {
	case f.covers(vpage):
	case free >= 0:
		f.vpages[free] = vpage
	default:
		f.vpages[0] = manyPages
	}
}

func (f *stored) covers(vpage uint64) bool {
	return f.vpages[0] == vpage || f.vpages[1] == vpage || f.vpages[0] == manyPages
}

// pruneStores makes room for another address of a page that has passed from process to process. It must not be called for a
// Mirror, which may be about to use an address that it does not have yet.
func (w *Watch[C]) pruneStores(p mem.PFN, vpage uint64) {
	f := &w.fills[p]
	if f.gen != w.fillGen || f.covers(vpage) || slices.Contains(f.vpages[:], noPage) {
		return
	}
	for i, old := range f.vpages {
		if !w.mayStore(f.slots, old, uint64(p)<<mem.PageShift) {
			f.vpages[i] = noPage
		}
	}
}

// mayStore reports whether one of some slots lets the stores to a virtual page go to an offset in RAM.
func (w *Watch[C]) mayStore(slots uint32, vpage, off uint64) bool {
	e := Entry{vpage, w.ram.Ptr().Address() + off - vpage}
	for _, s := range w.sets {
		for i := range s.slots {
			c := &s.slots[i]
			if c.live && slots&c.bit() != 0 && (c.hasStore(e) || c.Mirror != nil && c.Mirror.HasStore(vpage, off)) {
				return true
			}
		}
	}
	return false
}

// DropStores takes back the write entries of a page of RAM, which has got a note.
func (w *Watch[C]) DropStores(p mem.PFN) {
	if w.Kernel != nil {
		w.Kernel.DropStores(p)
	}
	f := &w.fills[p]
	switch {
	case f.gen != w.fillGen:
		return
	case f.vpages[0] == manyPages:
		w.clearWrites()
	default:
		for _, s := range w.sets {
			for i := range s.slots {
				if c := &s.slots[i]; c.live && f.slots&c.bit() != 0 {
					c.dropStores(f.vpages)
				}
			}
			s.cpu.Resample()
		}
	}
	f.gen = 0
}
