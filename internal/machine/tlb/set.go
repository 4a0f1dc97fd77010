// SPDX-License-Identifier: Apache-2.0

package tlb

import (
	"bytes"

	"tandem/internal/machine/mem"
)

// How many contexts a processor has, at most: one for each process that is at work, and a few for its kernel. What a process that
// lost its own does is translated, and looked for, again.
const (
	fewContexts  = 16
	manyContexts = 256
	perContext   = 8 << 20 // of RAM, for all processors: a context may take 2 MiB
)

// Set is the TLB of one processor: the contexts that it used last.
type Set[C Code] struct {
	// Lost counts the contexts that were given to another address space, or to none.
	Lost uint64

	// More makes another context, which is numbered as the next one.
	More func() *Context[C]

	slots   []slot[C]       // never moved
	hints   [numHints]uint8 // by Key.hint: the slot where a key was last found
	present *slot[C]
	age     uint32
	watch   *Watch[C]
	cpu     Processor
}

// slot says what a Context is for.
type slot[C Code] struct {
	*Context[C]
	key    Key
	number int // its index in the Set
	live   bool
	age    uint32 // that of the Set when it was used last
}

// Processor hears that translations were dropped: it must end the block at hand.
type Processor interface{ Resample() }

// Use makes the context of a key the present one, and returns its number.
func (s *Set[C]) Use(key Key) int {
	s.age++
	if i, ok := s.Find(key); ok {
		return s.Enter(i)
	}
	s.Lost++
	if i, ok := s.moved(key); ok {
		return s.Enter(i)
	}
	free := len(s.slots) - 1
	for free >= 0 && s.slots[free].live {
		free--
	}
	if free < 0 {
		free = s.more()
	}
	c := &s.slots[free]
	c.pairs.Ended()
	c.Clear()
	c.key, c.live = key, true
	return s.Enter(free)
}

// more returns the number of a new context, or of one to take from its address space. That is no recent one, and otherwise any:
// where more processes take turns than there are contexts, the one that waits longest is the next to run.
func (s *Set[C]) more() int {
	n := len(s.slots)
	if n == 0 || n < s.watch.contexts {
		if s.slots == nil {
			s.slots = make([]slot[C], 0, manyContexts)
		}
		s.slots = append(s.slots, slot[C]{Context: s.More(), number: n})
		return n
	}
	i := int(s.Lost * 0x9e3779b97f4a7c15 >> 33 % uint64(n))
	for range n {
		if s.age-s.slots[i].age > 2 {
			break
		}
		i = (i + 1) % n
	}
	return i
}

// Enter makes a context the present one.
func (s *Set[C]) Enter(i int) int {
	s.present = &s.slots[i]
	s.present.lostCode = 0
	s.Keep(i)
	return i
}

// Present is the number of the present context.
func (s *Set[C]) Present() int { return s.present.number }

// Keep counts a context as used now.
func (s *Set[C]) Keep(i int) { s.slots[i].age = s.age }

// Key is that of the present context.
func (s *Set[C]) Key() Key { return s.present.key }

// Walked says what translations of a virtual page are made from. It comes before they are filled in.
func (s *Set[C]) Walked(path *Path, vpage uint64) {
	s.watch.note(path, vpage, s.present.key)
	s.present.note(vpage, s.present.key.Format.isUpper(vpage))
}

// FillLoads enters that loads from a virtual page go to an offset in RAM.
func (s *Set[C]) FillLoads(vpage, off uint64) {
	c := s.present
	s.watch.ram.Use(mem.PFN(off >> mem.PageShift))
	enter(c.Read[:], ReadIndex(vpage), &c.reads, &c.ReadSecond, vpage, s.watch.ram.Ptr().Address()+off-vpage)
}

// FillStores enters the same for stores, unless somebody wants to notice them.
func (s *Set[C]) FillStores(vpage, off uint64) {
	p, c, add := mem.PFN(off>>mem.PageShift), s.present, s.watch.ram.Ptr().Address()+off-vpage
	switch note := s.watch.ram.Note(p); {
	case note == 0:
		enter(c.Write[:], WriteIndex(vpage), &c.writes, &c.WriteSecond, vpage, add)
	case note == mem.Walk && s.watch.hasLong(p):
		c.Tables[TableIndex(vpage)] = Entry{vpage, add}
	default:
		return
	}
	s.watch.pruneStores(p, vpage)
	s.watch.noteStores(s.present, p, vpage)
}

// MirrorStores reports whether the Mirror may have stores to a virtual page go to an offset in RAM.
func (s *Set[C]) MirrorStores(vpage, off uint64) bool {
	p := mem.PFN(off >> mem.PageShift)
	if s.watch.ram.Note(p) != 0 {
		return false
	}
	s.watch.noteStores(s.present, p, vpage)
	return true
}

// FillCode enters what is decoded at a virtual page.
func (s *Set[C]) FillCode(vpage uint64, page C) {
	e := s.present.execEntry(vpage)
	switch {
	case e == nil:
		e = s.present.addCode(vpage)
	case e.page == page:
		return
	default:
		s.present.dropCode(e)
	}
	*e = execEntry[C]{vpage, page}
	s.addJumps(vpage, page)
}

// moved makes the kernel's context of another address space that of key, if the upper halves
// of both are the same: those entries of the two root tables are equal, and what they lead to
// is one and the same. A kernel keeps its own translations from process to process that way.
func (s *Set[C]) moved(key Key) (i int, ok bool) {
	if key.Kernel == 0 {
		return 0, false
	}
	w := s.watch
	size := formats[key.Format].rootEnd
	root, ok := w.ram.Offset(key.Root, size)
	if !ok {
		return 0, false
	}
	for i := range s.slots {
		c := &s.slots[i]
		if !c.live || c.key.Kernel != key.Kernel || c.key.Rights != key.Rights {
			continue
		}
		if old, ok := w.ram.Offset(c.key.Root, size); !ok || !bytes.Equal(w.upper(old, key.Format), w.upper(root, key.Format)) {
			continue
		}
		c.clearLow()
		c.key, s.hints[key.hint()] = key, uint8(i)
		w.noteWalk(mem.PFN(root>>mem.PageShift), key.Format, key.Kernel, true, 0, key.Root)
		return i, true
	}
	return 0, false
}

// upper is the upper half of the root table at an offset in RAM.
func (w *Watch[C]) upper(root uint64, f Format) []byte {
	return w.ram.Page(mem.PFN(root >> mem.PageShift))[root&mem.PageMask:][formats[f].upperEntry:formats[f].rootEnd]
}

// flush forgets a context. The present one is emptied, and no other looked for: the store
// that asks for it is yet to be made, and memory still what it was.
func (s *Set[C]) flush(c *slot[C]) {
	if s.present == c {
		c.Clear()
	} else if c.live {
		c.live = false
		s.Lost++
	}
}

// Flush forgets every translation of the processor.
func (s *Set[C]) Flush() {
	for i := range s.slots {
		s.flush(&s.slots[i])
	}
	s.cpu.Resample()
}

// FillWatched is FillLoads, and perhaps FillStores, for a page with a breakpoint. It gets only its second places, and the mark Watched.
func (s *Set[C]) FillWatched(vpage, off uint64, stores bool) {
	p, c, e := mem.PFN(off>>mem.PageShift), s.present, Entry{vpage | Watched, s.watch.ram.Ptr().Address() + off - vpage}
	s.watch.ram.Use(p)
	c.ReadSecond[SecondIndex(vpage)], c.reads = e, c.reads|1 // any part has the second places cleared with it
	if stores && s.watch.ram.Note(p) == 0 {
		c.WriteSecond[SecondIndex(vpage)], c.writes = e, c.writes|1
		s.watch.noteStores(s.present, p, vpage)
	}
}
