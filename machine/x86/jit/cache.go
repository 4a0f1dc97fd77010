// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// Cache is the memory that translations live in. It is filled from one end to the other, with traces and now and then a room for
// their cold asides, and then emptied as a whole.
type Cache struct {
	// Stats says how it is used.
	Stats core.Translated
	// Ways is told by the interpreter.
	Ways Ways

	rw    []byte
	base  uintptr // of the executable view
	used  int     // where the next trace goes
	cold  room    // where its cold asides go
	links []jump
	first int    // where traces begin
	last  [2]int // where the latest does, and its cold asides
	tr    translator
}

// Site says why translated code left, and at which instruction.
type Site struct {
	Reason  core.Reason
	Off     uint16 // of the instruction that comes next, in its page
	Left    uint8  // steps of the trace that were counted and not executed
	Size    uint8  // of the access that missed, in bytes, or of its window
	Store   bool
	Aligned bool // it must be
	Narrow  bool // of a window: Left was given back, and the instruction may go on in a trace without, see LeadToNarrow
	Jump    bool // it goes on at Frame.Address, and here once the jump cache has that
	Bridge  bool // or once the context knows the way, see Cache.Bridge
}

// Code is a page of code, and what its translation depends on beside that.
type Code struct {
	Bytes   []byte
	VA      uint64 // where a context has it
	Vectors bool   // the guest may use vector instructions now
	User    bool   // it is a program
	Traps   bool   // and may take exceptions of floating point
	Compat  bool   // and for 32 bits
}

// room is a part of a Cache: how far it is filled, and where it ends.
type room struct{ used, end int }

// fits reports whether the cold asides of any trace do.
func (r room) fits() bool { return r.end-r.used >= maxTraceBytes }

// coldRoom is how large one for these is: half a huge page of the host's, so that who makes those finds traces in each.
func (c *Cache) coldRoom() int { return min(1<<20, len(c.rw)/2) }

// maxTraceBytes bounds the code of a trace, and as much may be cold.
const maxTraceBytes = 64 << 10

// farthest is how long it may get: the encoder needs some room beyond, and would take its code elsewhere.
const farthest = maxTraceBytes - len(amd64.Words{})

// NewCache returns a Cache in memory with a writable and an executable view of the same bytes.
func NewCache(rw []byte, rx uintptr, l Layout) *Cache {
	c := &Cache{rw: rw, base: rx}
	c.tr.layout, c.tr.Host, c.tr.RW, c.tr.RX, c.tr.ways = l, l.Host, rw, rx, &c.Ways
	c.tr.rehearse()
	c.writeThunks()
	c.first = c.used
	c.empty()
	return c
}

// List has f receive a listing of every trace that is translated from now on.
func (c *Cache) List(f func(*emit.Listing)) { c.tr.OnListing = f }

// Full reports whether the next trace might not fit: then the owner drops all Pages and calls
// Reset.
func (c *Cache) Full() bool {
	need := maxTraceBytes
	if !c.cold.fits() {
		need += c.coldRoom()
	}
	return c.used > len(c.rw)-need
}

// Reset empties the cache. No Page of it may be used again.
func (c *Cache) Reset() {
	c.empty()
	c.Stats.Resets++
}

func (c *Cache) empty() {
	c.used, c.cold = c.first, room{}
	c.links = append(c.links[:0], jump{})
}

// Used is how many bytes of the cache hold code, Size how many it has.
func (c *Cache) Used() int { return c.used - (c.cold.end - c.cold.used) }
func (c *Cache) Size() int { return len(c.rw) }

// Enter is the address to run; the Frame's Target says where it goes.
func (c *Cache) Enter() uintptr { return c.base + uintptr(c.tr.thunks.enter) }

// Translate makes the trace that begins at an offset of a page of code, and reports whether
// there is one: not where the first instruction is the interpreter's.
func (c *Cache) Translate(p *Page, off uint16, code Code) bool {
	if !c.fits(p, off, code) {
		return false
	}
	p.enter(off, int32(c.last[0]))
	c.place(p)
	return true
}

// fits translates to where the cache has room.
func (c *Cache) fits(p *Page, off uint16, code Code) bool {
	t := &c.tr
	if !c.cold.fits() {
		c.cold = room{c.used, c.used + c.coldRoom()}
		c.used = c.cold.end
	}
	t.others = p
	t.writeAt(c.used)
	if !t.trace(off, code) || !t.complete() {
		return false
	}
	t.writeAsides(false)
	if !t.complete() {
		return false
	}
	end := t.Here()
	t.EndRow()
	t.writeAt(c.cold.used)
	t.writeAsides(true)
	if !t.complete() {
		return false
	}
	c.last = [2]int{c.used, c.cold.used}
	c.used, c.cold.used = end, t.Here()
	return true
}

// writeAt begins code at a place of the cache. If there is too little room, Code ends up elsewhere.
func (t *translator) writeAt(place int) {
	t.Origin, t.Code = place, t.RW[place:place:place+maxTraceBytes]
}

// complete reports whether code has become what it should, and is where it should.
func (t *translator) complete() bool { return t.Finish() == nil && len(t.Code) <= farthest }

// TranslateNarrow makes a trace without windows.
func (c *Cache) TranslateNarrow(p *Page, off uint16, code Code) {
	if !c.Full() && p.Entry(off|narrow) == 0 {
		c.Translate(p, off|narrow, code)
	}
}

// LeadToNarrow leads a jump, whose displacement Left has told, to the trace without windows at an offset of its page, and reports
// whether there is one.
func (c *Cache) LeadToNarrow(displacement uintptr, p *Page, off uint16) bool {
	code := p.Entry(off | narrow)
	if code != 0 {
		c.tr.pointTo(int(displacement-c.base), int(code-c.base))
	}
	return code != 0
}

// TranslateEdge translates one instruction that reaches into the page behind and returns its
// address, or 0. No other translation leads there: it is as good as both pages are.
func (c *Cache) TranslateEdge(p *Page, off uint16, code Code, behind []byte) uintptr {
	edge := &c.tr.edge
	copy(edge[pageSize-isa.MaxLen:], code.Bytes[pageSize-isa.MaxLen:])
	copy(edge[pageSize:], behind)
	code.Bytes = edge[:]
	if c.Full() || !c.fits(p, off|narrow, code) {
		return 0
	}
	c.place(p)
	return c.base + uintptr(c.last[0])
}

// place completes the trace at hand, which is in the cache.
func (c *Cache) place(p *Page) {
	t := &c.tr
	c.Stats.Regions++
	c.Stats.Insts += uint64(t.round)
	for _, l := range t.links {
		p.link(l.target, int32(l.place))
	}
	t.FinishListing()
}

// Last is the latest trace, whose page is at an address, for profilers.
func (c *Cache) Last(va uint64) []core.Piece {
	return []core.Piece{
		{At: c.base + uintptr(c.last[0]), Size: c.used - c.last[0], VA: va},
		{At: c.base + uintptr(c.last[1]), Size: c.cold.used - c.last[1], VA: va, Beside: true},
	}
}

// Thunks are what all traces share.
func (c *Cache) Thunks() []core.Piece {
	t := &c.tr.thunks
	var out []core.Piece
	for i, p := range [...]struct {
		name string
		at   int
	}{{"enter", t.enter}, {"leave", t.leave}, {"look into the TLB", t.other[0]}, {"look into the TLB", t.other[1]}, {"load from two pages", t.split[0]}, {"store to a page table", t.table}, {"find a jump", t.elsewhere}, {"change the context", t.change}, {"", c.first}} {
		if i > 0 {
			out[i-1].Size = p.at - int(out[i-1].At-c.base)
		}
		if p.name != "" {
			out = append(out, core.Piece{At: c.base + uintptr(p.at), Thunk: p.name})
		}
	}
	return out
}
