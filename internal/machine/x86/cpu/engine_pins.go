// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"cmp"
	"slices"

	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/isa"
	"tandem/internal/machine/x86/jit"
)

// Once a guest has settled, its kernel is translated again as pinned traces, which follow calls and returns
// across pages: see jit.Pin. Such a trace is only valid while all its pages are where they were, so the engine
// keeps a list of them. It checks that list against the page tables whenever one of those may have changed.

// pinnedKernel is the engine's state for that.
type pinnedKernel struct {
	kernelTrial
	pages      []*codePage // those that are pinned, sorted by address
	mayBeStale bool        // they must be checked before a trace runs
	retired    uint64      // jit.Cache.Retired when the credit was last updated

	// The path that is being recorded for the next trace: the addresses of the instructions that the interpreter
	// has executed, and of the next one.
	path    []uint64
	variant variant
	calls   int // on the path that have not returned
}

// Costs, in steps.
const (
	retireCost   = 200_000 // for recording and translating a trace again
	checkPinCost = 200
)

// pinnedAt returns the address for which a page that the vCPU fetches from gets pinned traces, or 0.
func (e *engine) pinnedAt(c *CPU, vpage uint64) uint64 {
	if e.pins.on && c.cpl == 0 && c.mode == isa.Bits64 && c.sys.probe == nil && jit.Pinnable(vpage) {
		return vpage
	}
	return 0
}

// isPinned reports whether a variant of the page's traces is pinned.
func (cp *codePage) isPinned(v variant) bool { return cp.pinnedAt != 0 && v&userMode == 0 }

// find returns the place of an address among the pinned pages.
func (p *pinnedKernel) find(vpage uint64) (i int, found bool) {
	return slices.BinarySearchFunc(p.pages, vpage, func(cp *codePage, vpage uint64) int { return cmp.Compare(cp.pinnedAt, vpage) })
}

// pin pins the page at rip if that is possible, and reports whether it is pinned. The page comes from the TLB,
// so it may be executed, its accessed bits are set, and its page tables are watched.
func (e *engine) pin(c *CPU) bool {
	e.checkKernelPages(c)
	if c.ctx.code(c.rip) == nil && !c.prefetchCode(c.rip) {
		return false
	}
	cp, p := c.ctx.code(c.rip), &e.pins
	if cp == nil || cp.pinnedAt == 0 {
		return false
	}
	i, found := p.find(cp.pinnedAt)
	if !found {
		p.pages = slices.Insert(p.pages, i, cp)
		pin := e.jit.Pin(cp.pinnedAt, c.sys.RAM.Page(cp.pfn), e.kernel.excluded[cp.pfn])
		cp.traces[0], cp.traces[withVectors] = pin.Traces(false), pin.Traces(true)
	}
	return p.pages[i] == cp
}

// unpin retires the traces that contain code of a page, if it is pinned.
func (e *engine) unpin(cp *codePage) {
	p := &e.pins
	if i, found := p.find(cp.pinnedAt); found && p.pages[i] == cp {
		p.pages = slices.Delete(p.pages, i, i+1)
		e.jit.Unpin(cp.pinnedAt)
		e.chargePins(0)
	}
}

// checkPins unpins the pages that the kernel could no longer fetch from the same place without a side effect.
func (e *engine) checkPins(c *CPU) {
	p := &e.pins
	p.mayBeStale = false
	for i := len(p.pages) - 1; i >= 0; i-- {
		cp := p.pages[i]
		if off, _, ok := c.kernelWalk(cp.pinnedAt, fetch); !ok || mem.PFN(off>>mem.PageShift) != cp.pfn || c.sys.probe != nil {
			e.unpin(cp)
		}
	}
	e.chargePins(checkPinCost * int64(len(p.pages)))
}

// chargePins updates the credit with a cost, and with the traces that were retired. Pinning is given up before
// the next run if it does not pay, as for a kernel that hides its code from the page tables of programs.
func (e *engine) chargePins(cost int64) {
	p := &e.pins
	cost += int64(e.jit.Retired-p.retired) * retireCost
	if p.retired = e.jit.Retired; p.on && p.charge(cost, e.traceSteps()) {
		e.settled.retranslate = true
	}
}

// recordIfHot counts a run of the block at rip, which has no pinned trace yet. It starts to record a path there
// if the block is hot, and interprets the block otherwise.
func (e *engine) recordIfHot(c *CPU) {
	cp, p := c.ctx.code(c.rip), &e.pins
	if !e.hotness.reaches(cp.id|c.rip&mem.PageMask, 4*HotAfter-3) { // pinned traces are long, and mostly repeat others
		c.interpretUncached(maxBlock)
		return
	}
	p.path, p.variant, p.calls = append(p.path, c.rip), c.variant(), 0
	if !e.extendPath(c) {
		p.path = p.path[:0]
		c.interpretUncached(maxBlock)
	}
}

// extendPath executes and records the next instruction, unless the path must end before it.
func (e *engine) extendPath(c *CPU) bool {
	p := &e.pins
	if len(p.path) > jit.MaxPath || c.rip != p.path[len(p.path)-1] || c.variant() != p.variant || !e.pin(c) {
		return false
	}
	if p.calls == 0 && len(p.path) > 1 && c.scratch[0].Op != isa.STI && e.jit.HasTrace(c.rip, p.variant&withVectors != 0) {
		return false // the trace would end here anyway, and most are far shorter than jit.MaxPath
	}
	c.interpretUncached(1)
	switch p.path = append(p.path, c.rip); c.scratch[0].Op {
	case isa.CALL:
		p.calls++
	case isa.RET:
		p.calls = max(p.calls-1, 0)
	}
	return true
}

// translatePath translates a trace from the start of the recorded path. Unless that trace leads to another, the
// rest of the path is kept as the start of the next. So the traces of a long path lie one behind the other.
func (e *engine) translatePath() {
	p := &e.pins
	if e.makeRoom(); len(p.path) < 2 {
		p.path = p.path[:0]
		return
	}
	start, vectors := p.path[0], p.variant&withVectors != 0
	n := e.jit.TranslatePath(p.path, jit.Code{Vectors: vectors, Mapped: jit.Mapped{Table: e.zoneTable()}})
	if i, found := p.find(start &^ mem.PageMask); n == 0 && found {
		p.pages[i].refuse(uint16(start&mem.PageMask), p.variant)
	} else if n > 0 && e.observer != nil {
		e.observer(modes[0], e.jit.Last(start))
	}
	if n == 0 || e.jit.HasTrace(p.path[n], vectors) {
		n = len(p.path)
	}
	p.path = slices.Delete(p.path, 0, n)
}
