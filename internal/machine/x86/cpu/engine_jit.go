// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"slices"

	"tandem/internal/machine/core"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/tlb"
	"tandem/internal/machine/x86/emit"
	"tandem/internal/machine/x86/isa"
	"tandem/internal/machine/x86/jit"
)

// traceOrInterpret returns the address of the trace at rip. If there is none, it runs the interpreter for a
// while and returns 0.
func (e *engine) traceOrInterpret(c *CPU) uintptr {
	if c.mode != isa.Bits64 && !c.isFlat32() {
		c.interpret(maxCold)
		return 0
	}
	code, status := e.findTrace(c, c.rip, false)
	switch status {
	case stillCold:
		c.interpretUncached(maxBlock)
	case untranslatable:
		e.interpretOne(c)
	case unrecorded:
		e.recordIfHot(c)
	}
	return code
}

// findTrace returns the trace for an address. It translates the code if that has just become hot.
//
// Each new process fills its jump cache with all the targets of its pages, and empties it again. So a program's trace becomes
// a target only if translated code has missed it there. A kernel keeps its jump cache, which is the fastest way for Go too.
func (e *engine) findTrace(c *CPU, va uint64, missed bool) (code uintptr, status blockStatus) {
	v := c.variant()
	if code := c.ctx.Jumps.Find(va, int(v)); code != 0 && (int64(va) >= 0 || !e.jit.IsRetired(code)) {
		return code, translatedNow
	}
	cp, off := c.ctx.code(va), uint16(va&mem.PageMask)
	if cp == nil || va >= lastPage && c.mode != isa.Bits64 || e.hotness.staysCold(cp.id|uint64(off)) {
		return 0, stillCold
	}
	if code = cp.translation(off, v); code == 0 {
		insts := e.jit.Stats.Insts
		if status = e.translateIfHot(cp, va, v); status == untranslatable {
			code = e.findStraddler(c, va, cp, v)
		} else if status == translatedNow {
			code = cp.translation(off, v)
		}
		if code == 0 {
			return 0, status
		}
		c.ctx.account.translated += int64(e.jit.Stats.Insts - insts)
		e.report(c, va)
	}
	if c.ctx.SetVariant(int(v)); missed || v&userMode == 0 || status == untranslatable {
		cp.traces[v].AddTarget(off)
		c.ctx.AddJump(va, code, cp, int(v))
	}
	return code, translatedNow
}

// straddler is the translation of an instruction that extends into the next page.
type straddler struct {
	off     uint16
	variant variant
	next    *codePage
	code    uintptr
}

// straddlesAt reports whether the instruction at an offset has been translated as a straddler.
func (cp *codePage) straddlesAt(off uint16) bool {
	return slices.ContainsFunc(cp.straddlers, func(s straddler) bool { return s.off == off })
}

// findStraddler finds or makes the translation of an instruction that starts in cp and ends in the next page.
func (e *engine) findStraddler(c *CPU, va uint64, cp *codePage, v variant) uintptr {
	off := uint16(va & mem.PageMask)
	if off <= mem.PageSize-isa.MaxLen {
		return 0
	}
	second := c.ctx.code(va&^mem.PageMask + mem.PageSize)
	if second == nil || cp.checked|second.checked != 0 {
		return 0
	}
	i := slices.IndexFunc(cp.straddlers, func(s straddler) bool { return s.off == off && s.variant == v })
	if i < 0 {
		i = len(cp.straddlers)
		cp.straddlers = append(cp.straddlers, straddler{off: off, variant: v})
	}
	if edge := &cp.straddlers[i]; edge.next != second {
		edge.next, cp.straddled, second.straddled = second, true, true
		edge.code = e.jit.TranslateStraddler(e.tracesOf(cp, v), off, e.codeOf(cp, va, v), c.sys.RAM.Page(second.pfn))
	}
	if code := cp.straddlers[i].code; code != 0 {
		c.ctx.AddJump(va, code, second, int(v)) // the entry is dropped with either page
		return code
	}
	return 0
}

// vectorsOn reports whether the guest has enabled all vector instructions. Copied instructions do not check
// that themselves, so none is copied for a guest that has AVX-512 but leaves it disabled.
func (c *CPU) vectorsOn() bool {
	const both = cr4OSFXSR | cr4OSXSAVE
	return c.cr0&(cr0EM|cr0TS) == 0 && c.cr4&both == both && c.xcr0&c.sys.xcr0Known()&^1 == c.sys.xcr0Known()&^1
}

// checkKernel must be called before traces run.
func (e *engine) checkKernel(c *CPU) {
	if e.kernel.on || len(e.pins.pages) > 0 {
		e.checkKernelPages(c)
	}
}

// runTraces runs the traces from an address on. It reports whether the code after them is known to be cold.
func (e *engine) runTraces(c *CPU, code uintptr) (cold bool) {
	e.checkKernel(c)
	f := &c.ctx.frame
	f.Flags, f.Page = emit.Pack(c.lazy.get()), c.rip&^mem.PageMask
	f.FS, f.GS = c.r[bases+isa.FS], c.r[bases+isa.GS]
	c.handover.shared.SegmentEnds = [2]uint64{c.seg[isa.FS].end(), c.seg[isa.GS].end()}
	f.SetMXCSR(c.mxcsr)
	e.preloadX87(c)
	f.Target = uint64(code)
	return e.handleExits(c, e.runCode(c))
}

// handleExits takes over from traces that have exited with some steps left. It handles their TLB and jump cache
// misses and resumes them, until one exits for another reason. It has the interpreter execute the instruction that
// caused that exit, and reports whether the following code is known to be cold.
func (e *engine) handleExits(c *CPU, stepsLeft uint64) (cold bool) {
	cache := e.jit
	var f *jit.Frame
	var exit jit.Exit
	var resume, displacement uintptr
	retries := retryLimit{}
running:
	for ; ; stepsLeft = e.runCode(c) {
		before := c.left
		c.left, f = stepsLeft, &c.ctx.frame // translated code may have switched contexts
		exit, resume, displacement = cache.ReadExit(f.ExitRecord)
		flushes := cache.Flushes
		left := uint64(exit.Unexecuted)
		if !exit.Window {
			c.left += left
		}
		cache.Stats.Steps += before - c.left
		cache.Stats.Leave(exit.Reason)
		c.ctx.account.addSteps(before - c.left)
		c.ctx.run.steps += int64(before - c.left)
		switch {
		case exit.Signal:
			resume = cache.ResumeFault(f)
		case exit.Jump && c.ctx.account.direct: // the kernel has returned to a program that runs as direct code
			break running
		case exit.Jump:
			if c.ctx.code(f.Address) == nil && !c.prefetchCode(f.Address) {
				cold = true
				break running
			}
			code, status := e.findTrace(c, f.Address, !exit.CrossLink)
			if code == 0 || cache.Flushes != flushes {
				cold = status == stillCold
				break running
			}
			if exit.CrossLink && !e.crossLink(c, f.Address, code, resume, displacement) {
				break running
			}
			cache.Stats.Refills++
		case exit.Reason == core.Barred && e.loadX87(c):
		case exit.Reason != core.Miss, c.Step() >= c.near: // the host may take long to provide a new page
			break running
		case retries.allows(resume) && e.refill(c, f.Address, &exit):
			if c.ctx.account.fallbacks > 0 {
				c.ctx.account.addSteps(missCost)
			}
			cache.Stats.Refills++
		default:
			break running
		}
		cache.Stats.Steps += left // the trace resumes with these steps counted again
		c.left -= left
		f.Target = uint64(resume)
	}
	e.unloadX87(c)
	c.lazy.set(emit.Unpack(f.Flags))
	c.mxcsr, c.rip = f.MXCSR(), exit.Address(f.Page)
	if exit.Window {
		e.continueWindowless(c, displacement)
		return false
	}
	switch exit.Reason {
	case core.AtOffset:
	case core.Changed:
		e.runChanged(c)
	case core.Fault:
		e.handleKernelFault(c, f.FaultAddress, exit.Store)
	case core.Short:
		e.optimizeLoop(c)
		e.finishSteps(c)
	default:
		e.interpretOne(c)
	}
	return cold
}

// optimizeLoop is called for the trace in which the step budget ran out. If that trace is a loop, it is
// translated again as one.
func (e *engine) optimizeLoop(c *CPU) {
	cp, v := c.ctx.code(c.rip), c.variant()
	if cp != nil && cp.traces[v] != nil && e.jit.OptimizeLoop(cp.traces[v], uint16(c.rip&mem.PageMask), e.codeOf(cp, c.rip, v)) {
		e.report(c, c.rip)
	}
}

// retryLimit counts how often one access misses again after its page was loaded into the TLB. An access that
// needs two pages may never have both at once, and the guest must not get stuck there.
type retryLimit struct {
	resume uintptr
	times  int
}

// allows reports whether the access that resumes at an address may be tried again.
func (p *retryLimit) allows(resume uintptr) bool {
	if p.resume != resume {
		*p = retryLimit{resume: resume}
	}
	p.times++
	return p.times <= 16
}

// report tells the observer about the latest trace, which starts at va.
func (e *engine) report(c *CPU, va uint64) {
	if o := e.observer; o != nil {
		o(modes[c.cpl&1], e.jit.Last(va))
	}
}

// continueWindowless handles an exit for a window that missed. If that happens repeatedly, it translates a
// windowless trace at rip and patches the jump with the given displacement to go there. Meanwhile the
// interpreter runs the block.
func (e *engine) continueWindowless(c *CPU, displacement uintptr) {
	const windowless = 1 << 63 // gives these exits a hotness counter of their own
	cp, off := c.ctx.code(c.rip), uint16(c.rip&mem.PageMask)
	if cp != nil {
		v := c.variant()
		if p := e.tracesOf(cp, v); !e.jit.LinkWindowless(displacement, p, off) && e.hotness.isHot(cp.id|uint64(off)|windowless) {
			e.jit.TranslateWindowless(p, off, e.codeOf(cp, c.rip, v))
			if e.jit.LinkWindowless(displacement, p, off) {
				e.report(c, c.rip)
			}
		}
	}
	c.interpretUncached(maxBlock)
}

// uppers returns 0 if and only if the upper halves of all vector registers are 0.
func (c *CPU) uppers() (u uint64) {
	for i := range c.v {
		u |= c.v[i][2] | c.v[i][3]
	}
	if c.sys.AVX512 {
		for _, q := range c.wide.high {
			u |= q
		}
	}
	return u
}

// refill loads the page of an address into the TLB, and reports whether translated code will find it there.
func (e *engine) refill(c *CPU, va uint64, s *jit.Exit) bool {
	if va&mem.PageMask+uint64(s.Size) > mem.PageSize || c.mode != isa.Bits64 && va>>32 != 0 || s.Aligned && va&(uint64(s.Size)-1) != 0 {
		return false
	}
	acc, vpage := load, va&^mem.PageMask
	if s.Store {
		if acc = store; vpage == c.handover.trackedPage || c.ctx.HasTable(va) {
			return false // the interpreter will look this page up anyway
		}
	}
	dropped := c.ctx.frame.Dropped
	if _, ok := c.translate(va, acc); !ok || c.resample || c.ctx.frame.Dropped != dropped {
		return false
	}
	if s.Store {
		if c.ctx.Write[tlb.WriteIndex(vpage)].Tag != vpage && !c.ctx.HasTable(va) {
			c.handover.trackedPage = vpage
			return false
		}
		return true
	}
	return c.ctx.Read[tlb.ReadIndex(vpage)].Tag == vpage
}

// prefetchCode loads the page of a jump's target into the TLB, and reports whether the trace may resume. The
// guest has not fetched from there yet, and may never do so, so the walk must have no accessed bit to set.
func (c *CPU) prefetchCode(va uint64) bool {
	key := c.tlbs.Key()
	if c.mode != isa.Bits64 && va >= lastPage || !canonical(va) || c.sys.probe != nil {
		return false
	}
	w := walker{c: c, va: va, acc: fetch, rights: rights(key.Rights), quiet: true}
	pa, ok := w.fromRoot(key.Root)
	if !ok || slices.ContainsFunc(w.value[:w.n], func(pte uint64) bool { return pte&pteAccessed == 0 }) {
		return false
	}
	dropped := c.ctx.frame.Dropped
	c.fill(va, pa, fetch, &w)
	return !c.resample && c.ctx.frame.Dropped == dropped
}

// tracesOf returns the traces of a page for a variant.
func (e *engine) tracesOf(cp *codePage, v variant) *jit.Page {
	p := &cp.traces[v]
	if *p == nil {
		*p = e.jit.NewPage()
	}
	return *p
}

// codeOf describes the page of code that contains va for the translator.
func (e *engine) codeOf(cp *codePage, va uint64, v variant) jit.Code {
	return jit.Code{
		Bytes: e.sys.RAM.Page(cp.pfn), VA: va &^ mem.PageMask, Checked: cp.checked,
		Vectors: v&withVectors != 0, User: v&userMode != 0, Unmasked: v&trapping != 0, Compat: cp.mode == isa.Bits32,
		Mapped: e.mappedIn(cp, v), Pinned: cp.isPinned(v),
	}
}

// variant selects the translations of a page that fit the vCPU's current state. Kernel and user code have
// separate ones, because some instructions behave differently in each.
type variant uint8

const (
	withVectors variant = 1 << iota
	userMode
	trapping // user code with unmasked floating-point exceptions
	variants = 1 << iota

	untranslated = trapping // has no translations, because trapping is set only with userMode
)

func (c *CPU) variant() variant {
	if c.cpl == 0 {
		return c.userVariant() & withVectors
	}
	return c.userVariant()
}

func (c *CPU) userVariant() (v variant) {
	v = userMode
	if c.vectorsOn() {
		v |= withVectors
	}
	if jit.Unmasked(c.mxcsr) != 0 || !c.x87.Quiet() {
		v |= trapping
	}
	return v
}

// translation returns the address of the trace at an offset, or 0.
func (cp *codePage) translation(off uint16, v variant) uintptr {
	if p := cp.traces[v]; p != nil {
		return p.Entry(off)
	}
	return 0
}

// flushCode drops all translated code.
func (e *engine) flushCode() {
	for _, p := range e.sys.code.live {
		for cp := e.sys.code.pages[p]; cp != nil; cp = cp.next {
			cp.traces, cp.straddlers, cp.targetPages = [variants]*jit.Page{}, nil, nil
		}
	}
	e.forgetTargets()
	e.pins.pages, e.pins.path = nil, e.pins.path[:0]
	e.sys.DropJumps()
	e.flush.begin(e.jit.Stats.Insts)
	if e.observer != nil && !e.jit.Full() { // a profiler would mistake new code for the old code at the same address
		e.jit.Abandon()
		return
	}
	e.jit.Reset()
	e.releaseCode(e.jit.Unused())
	if e.direct != nil {
		e.releaseCode(e.direct.Flush())
	}
}

func (e *engine) releaseCode(unused []byte) {
	if e.release != nil {
		e.release(unused)
	}
}
