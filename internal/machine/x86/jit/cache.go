// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/internal/machine/core"
	"tandem/internal/machine/jit/amd64"
	"tandem/internal/machine/x86/emit"
	"tandem/internal/machine/x86/isa"
)

// Cache is the memory that holds translations. It is filled from start to end, with traces and now and then
// an area for their cold stubs, and then flushed as a whole.
type Cache struct {
	// Stats counts translations, entries and exits.
	Stats core.Translated
	// Branches is filled in by the interpreter.
	Branches BranchHistory
	// Retired counts the traces that were retired: see pin.go.
	Retired uint64
	// Flushes changes with each Reset and Abandon.
	Flushes uint64

	rw    []byte
	base  uintptr // the address of the executable view
	used  int     // where the next trace goes
	cold  area    // where the next trace's cold stubs go
	links []linkSite
	sites []faultSite     // in the order of their code
	pins  map[uint64]*Pin // by address
	first int             // where the traces start, after the thunks
	last  [2]int          // where the latest trace starts, and where its cold stubs start
	tr    translator
}

// Exit says why translated code returned to Go, and at which instruction.
type Exit struct {
	Reason     core.Reason
	Off        int32 // the offset in its page of the instruction that comes next, or its pinned address: see Address
	Unexecuted uint8 // steps that the trace counted but did not execute
	Size       uint8 // the size in bytes of the access or window that missed
	Store      bool
	Aligned    bool // the access must be aligned
	Window     bool // a window missed, and Unexecuted is refunded already: see LinkWindowless
	Jump       bool // a jump to Frame.Address missed; it can resume once the jump cache has that address
	CrossLink  bool // the jump is a cross-page link that Go must set up: see Cache.CrossLink
	Signal     bool // the host has signalled a fault, and nothing else is known yet: see Cache.ResumeFault
}

// Code is a page of guest code, with the state of the vCPU that its translation depends on.
type Code struct {
	Bytes    []byte
	VA       uint64 // the page's address in the current context
	Checked  uint64 // the host address of Bytes if they may change unnoticed, otherwise 0: see checked.go
	Vectors  bool   // the guest may use vector instructions
	User     bool   // the code runs in user mode
	Unmasked bool   // some floating-point exceptions are unmasked
	Compat   bool   // it is 32-bit code
	Pinned   bool   // the page is pinned at VA
	Mapped   Mapped

	path []uint64 // see TranslatePath
}

// area is a part of a Cache: how far it is filled, and where it ends.
type area struct{ used, end int }

// fits reports whether the area has room for the cold stubs of any trace.
func (r area) fits() bool { return r.end-r.used >= maxTraceBytes }

// coldAreaSize is the size of an area for cold stubs. It is half a huge page, so that every huge page of the
// cache also holds traces.
func (c *Cache) coldAreaSize() int { return min(1<<20, len(c.rw)/2) }

// maxTraceBytes limits the code of a trace, and separately that of its cold stubs.
const maxTraceBytes = 64 << 10

// maxCodeBytes is the usable part of that. The assembler needs spare bytes after the code, and would
// otherwise move the code to a new buffer.
const maxCodeBytes = maxTraceBytes - len(amd64.Words{})

// NewCache returns a Cache in memory with a writable and an executable view of the same bytes.
func NewCache(rw []byte, rx uintptr, l Layout) *Cache {
	c := &Cache{rw: rw, base: rx}
	c.tr.layout, c.tr.Host, c.tr.RW, c.tr.RX, c.tr.branches = l, l.Host, rw, rx, &c.Branches
	c.tr.prepareProbes()
	c.writeThunks()
	c.first = c.used
	c.Abandon()
	return c
}

// List passes to f a listing of every trace that is translated from now on.
func (c *Cache) List(f func(*emit.Listing)) { c.tr.OnListing = f }

// Full reports whether the next trace might not fit. The owner then drops all Pages and calls Reset.
func (c *Cache) Full() bool {
	need := maxTraceBytes
	if !c.cold.fits() {
		need += c.coldAreaSize()
	}
	return c.used > len(c.rw)-need || len(c.pins) > maxPins
}

// Reset flushes the cache. None of its Pages may be used again.
func (c *Cache) Reset() {
	c.used, c.cold = c.first, area{}
	c.Stats.Resets++
	c.Abandon()
}

// Unused returns the part of the cache that lies behind all code.
func (c *Cache) Unused() []byte { return c.rw[c.used:] }

// Abandon is Reset, but new traces go behind the old ones. A profiler can then tell them apart.
func (c *Cache) Abandon() {
	c.Flushes++
	c.pins = map[uint64]*Pin{}
	c.links, c.sites = append(c.links[:0], linkSite{}), c.sites[:0]
}

// Used returns how many bytes hold code, and Size how many bytes the cache has.
func (c *Cache) Used() int { return c.used - (c.cold.end - c.cold.used) }
func (c *Cache) Size() int { return len(c.rw) }

// Enter returns the address of the entry thunk, which jumps to Frame.Target.
func (c *Cache) Enter() uintptr { return c.base + uintptr(c.tr.thunks.enter) }

// Translate translates the trace that starts at an offset of a page. It returns false if the first
// instruction is left to the interpreter.
func (c *Cache) Translate(p *Page, off uint16, code Code) bool {
	if code.Pinned && c.pinAt(code.VA).bytes == nil || !c.write(p, off, code) {
		return false
	}
	p.setTrace(off, int32(c.last[0]))
	if code.Pinned {
		c.addUser(p, off)
	}
	c.commit()
	return true
}

// write translates a trace and its stubs into the free part of the cache, and reports whether it succeeded.
func (c *Cache) write(p *Page, off uint16, code Code) bool {
	t := &c.tr
	if !c.cold.fits() {
		c.cold = area{c.used, c.used + c.coldAreaSize()}
		c.used = c.cold.end
	}
	t.page = p
	t.writeAt(c.used)
	if !t.trace(off, code) || !t.complete() {
		return false
	}
	if !t.pinned { // the next pinned trace mostly continues this one, and should follow it directly
		t.writeStubs(false)
	}
	if !t.complete() {
		return false
	}
	end := t.Here()
	t.EndRow()
	t.writeAt(c.cold.used)
	t.writeStubs(true)
	if !t.complete() {
		return false
	}
	c.last = [2]int{c.used, c.cold.used}
	c.used, c.cold.used = end, t.Here()
	return true
}

// writeAt makes the assembler write at an offset of the cache. Code that outgrows maxTraceBytes moves to
// another buffer, which complete detects.
func (t *translator) writeAt(place int) {
	t.Origin, t.Code = place, t.RW[place:place:place+maxTraceBytes]
}

// complete reports whether the code was assembled without error and is still in the cache.
func (t *translator) complete() bool { return t.Finish() == nil && len(t.Code) <= maxCodeBytes }

// TranslateWindowless translates a trace whose first access is looked up by itself, without a window.
func (c *Cache) TranslateWindowless(p *Page, off uint16, code Code) {
	if !c.Full() && p.Entry(off|windowless) == 0 {
		c.Translate(p, off|windowless, code)
	}
}

// LinkWindowless patches a jump, whose displacement ReadExit has returned, to go to the windowless trace at
// an offset of the page. It reports whether that trace exists.
func (c *Cache) LinkWindowless(displacement uintptr, p *Page, off uint16) bool {
	code := p.Entry(off | windowless)
	if code != 0 {
		c.tr.patchJump(int(displacement-c.base), int(code-c.base))
	}
	return code != 0
}

// TranslateStraddler translates one instruction that extends into the next page, and returns the address of
// its code or 0. No trace links to that code, because it is valid only while both pages are.
func (c *Cache) TranslateStraddler(p *Page, off uint16, code Code, nextPage []byte) uintptr {
	edge := &c.tr.straddler
	copy(edge[pageSize-isa.MaxLen:], code.Bytes[pageSize-isa.MaxLen:])
	copy(edge[pageSize:], nextPage)
	code.Bytes, code.Pinned = edge[:], false
	if c.Full() || !c.write(p, off|windowless, code) {
		return 0
	}
	c.commit()
	return c.base + uintptr(c.last[0])
}

// commit counts the trace that was just written, and links its jumps.
func (c *Cache) commit() {
	t := &c.tr
	c.Stats.Regions++
	c.Stats.Insts += uint64(t.iteration)
	for _, l := range t.links {
		l.page.link(l.target, int32(l.place))
	}
	c.sites = append(c.sites, t.newSites...)
	t.FinishListing()
}

// Last describes the latest trace, which starts at the guest address va, for profilers.
func (c *Cache) Last(va uint64) []core.Piece {
	return []core.Piece{
		{At: c.base + uintptr(c.last[0]), Size: c.used - c.last[0], VA: va},
		{At: c.base + uintptr(c.last[1]), Size: c.cold.used - c.last[1], VA: va, Beside: true},
	}
}

// Thunks describes the routines that all traces share.
func (c *Cache) Thunks() []core.Piece {
	t := &c.tr.thunks
	var out []core.Piece
	for i, p := range [...]struct {
		name string
		at   int
	}{{"enter", t.enter}, {"leave", t.exit}, {"look into the TLB", t.slowLookup[0]}, {"look into the TLB", t.slowLookup[1]}, {"load from two pages", t.splitLoad[0]}, {"store to a page table", t.tableStore}, {"find a jump", t.probeWays}, {"change the context", t.switchContext}, {"system call of direct code", t.leaveSyscall}, {"", c.first}} {
		if i > 0 {
			out[i-1].Size = p.at - int(out[i-1].At-c.base)
		}
		if p.name != "" {
			out = append(out, core.Piece{At: c.base + uintptr(p.at), Thunk: p.name})
		}
	}
	return out
}
