// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"slices"

	"tandem/machine/core"
	"tandem/machine/mem"
	"tandem/machine/tlb"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
	"tandem/machine/x86/jit"
	"tandem/machine/x86/vector"
)

// translated finds the translation at rip. Where there is none, it has the interpreter go
// on, and returns 0.
func (e *engine) translated(c *CPU) uintptr {
	if c.mode != isa.Bits64 && !c.isCompat() || c.trapsAtOnce() {
		c.interpret(maxCold)
		return 0
	}
	code, heat := e.native(c, c.rip)
	switch heat {
	case warming:
		c.stroll(maxBlock)
	case untranslatable:
		e.single(c)
	}
	return code
}

// native finds the translation at an address, made now if that has become hot, and enters it into
// the jump cache.
func (e *engine) native(c *CPU, va uint64) (code uintptr, heat heat) {
	v := c.variant()
	if code := c.ctx.Jumps.Find(va, int(v)); code != 0 {
		return code, translatedNow
	}
	cp, off := c.ctx.code(va), uint16(va&mem.PageMask)
	if cp == nil || e.warmth.warms(cp.id|uint64(off)) {
		return 0, warming
	}
	if code = cp.translation(off, v); code == 0 {
		if heat = e.heat(cp, va, v); heat == untranslatable {
			code = e.acrossPages(c, va, cp, v)
		} else if heat == translatedNow {
			code = cp.translation(off, v)
		}
		if code == 0 {
			return 0, heat
		}
		e.report(c, va)
	}
	c.ctx.AddJump(va, code, cp, int(v))
	return code, translatedNow
}

// straddler is a translated instruction that reaches into another page.
type straddler struct {
	off     uint16
	variant variant
	behind  *codePage
	code    uintptr
}

// acrossPages finds or makes the translation of an instruction that begins in cp and ends in the
// next page.
func (e *engine) acrossPages(c *CPU, va uint64, cp *codePage, v variant) uintptr {
	off := uint16(va & mem.PageMask)
	if off <= mem.PageSize-isa.MaxLen {
		return 0
	}
	behind := c.ctx.code(va&^mem.PageMask + mem.PageSize)
	if behind == nil {
		return 0
	}
	i := slices.IndexFunc(cp.edges, func(s straddler) bool { return s.off == off && s.variant == v })
	if i < 0 {
		i = len(cp.edges)
		cp.edges = append(cp.edges, straddler{off: off, variant: v})
	}
	if edge := &cp.edges[i]; edge.behind != behind {
		edge.behind, cp.edged, behind.edged = behind, true, true
		edge.code = e.jit.TranslateEdge(e.nativePage(cp, v), off, e.codeOf(cp, va, v), c.sys.RAM.Page(behind.pfn))
	}
	if code := cp.edges[i].code; code != 0 {
		c.ctx.AddJump(va, code, behind, int(v)) // it goes with either page
		return code
	}
	return 0
}

// vectorsOn reports whether all vector instructions may be used: copied, they ask nobody. So a system that leaves AVX-512 off
// where processors have it has none copied.
func (c *CPU) vectorsOn() bool {
	const both = cr4OSFXSR | cr4OSXSAVE
	return c.cr0&(cr0EM|cr0TS) == 0 && c.cr4&both == both && c.xcr0&c.sys.xcr0Known()&^1 == c.sys.xcr0Known()&^1
}

// runTranslated runs translated code until it leaves for another reason than a miss, and has
// the interpreter do what it left for. It reports whether the code behind that is known to be cold.
func (e *engine) runTranslated(c *CPU, code uintptr) (cold bool) {
	f, cache := &c.ctx.frame, e.jit
	f.Flags, f.Page = emit.Pack(c.lazy.get()), c.rip&^mem.PageMask
	f.FS, f.GS = c.r[bases+isa.FS], c.r[bases+isa.GS]
	f.SetMXCSR(c.mxcsr)
	f.Target = uint64(code)
	var site jit.Site
	var resume, displacement uintptr
	patient := patience{}
running:
	for {
		before := c.left
		cache.Stats.Entries++
		f.Upper, f.Ran = c.uppers(), true
		c.left = e.runCode(c, cache.Enter())
		f = &c.ctx.frame // translated code may have changed it
		site, resume, displacement = cache.Left(f.Site)
		resets := cache.Stats.Resets
		left := uint64(site.Left)
		if !site.Narrow {
			c.left += left
		}
		cache.Stats.Steps += before - c.left
		cache.Stats.Leave(site.Reason)
		c.ctx.account.ran(before - c.left)
		switch {
		case site.Jump && c.ctx.account.mapped: // the kernel has gone back to such a program
			break running
		case site.Jump:
			code, heat := e.native(c, f.Address)
			if code == 0 || cache.Stats.Resets != resets {
				cold = heat == warming
				break running
			}
			if site.Bridge && !e.bridge(c, f.Address, code, resume, displacement) {
				break running
			}
			cache.Stats.Refills++
		case site.Reason == core.Barred && e.lendUnit(c):
		case site.Reason != core.Miss, c.Step() >= c.near: // a new page may take the host long
			break running
		case patient.with(resume) && e.refill(c, f.Address, &site):
			if c.ctx.account.losses > 0 {
				c.ctx.account.ran(missCost)
			}
			cache.Stats.Refills++
		default:
			break running
		}
		cache.Stats.Steps += left // they are executed now, or given back by the next site
		c.left -= left
		f.Target = uint64(resume)
	}
	e.takeUnit(c)
	c.lazy.set(emit.Unpack(f.Flags))
	c.mxcsr, c.rip = f.MXCSR(), f.Page+uint64(site.Off)
	if site.Narrow {
		e.goNarrow(c, displacement)
		return false
	}
	switch site.Reason {
	case core.AtOffset:
	case core.Short:
		e.goRound(c)
		e.finishSteps(c)
	default:
		e.single(c)
	}
	return cold
}

// goRound is for the code that is at work when the time is up: a loop goes round faster then.
func (e *engine) goRound(c *CPU) {
	cp, v := c.ctx.code(c.rip), c.variant()
	if cp != nil && cp.native[v] != nil && e.jit.GoRound(cp.native[v], uint16(c.rip&mem.PageMask), e.codeOf(cp, c.rip, v)) {
		e.report(c, c.rip)
	}
}

// patience is with an access whose page was found, and that misses again: one that needs two pages at once may never
// have both, and the guest must not get stuck there.
type patience struct {
	resume uintptr
	times  int
}

// with reports whether an access may be tried again.
func (p *patience) with(resume uintptr) bool {
	if p.resume != resume {
		*p = patience{resume: resume}
	}
	p.times++
	return p.times <= 16
}

// report tells the observer of the latest trace, which begins at an address.
func (e *engine) report(c *CPU, va uint64) {
	if o := e.observer; o != nil {
		o(modes[c.cpl&1], e.jit.Last(va))
	}
}

// goNarrow has a trace without windows go on at rip, if those there lie in two pages time and again. The jump that is to lead there
// has its displacement at a place.
func (e *engine) goNarrow(c *CPU, displacement uintptr) {
	const narrow = 1 << 63 // in a key: it has a count of its own
	cp, off := c.ctx.code(c.rip), uint16(c.rip&mem.PageMask)
	if cp != nil {
		v := c.variant()
		if p := e.nativePage(cp, v); !e.jit.LeadToNarrow(displacement, p, off) && e.warmth.isHot(cp.id|uint64(off)|narrow) {
			e.jit.TranslateNarrow(p, off, e.codeOf(cp, c.rip, v))
			if e.jit.LeadToNarrow(displacement, p, off) {
				e.report(c, c.rip)
			}
		}
	}
	c.stroll(maxBlock)
}

// uppers is 0 if the upper halves of all vector registers are.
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

// refill brings the page of an address into the TLB, and reports whether translated code
// finds it there.
func (e *engine) refill(c *CPU, va uint64, s *jit.Site) bool {
	if va&mem.PageMask+uint64(s.Size) > mem.PageSize || c.mode != isa.Bits64 && va>>32 != 0 || s.Aligned && va&(uint64(s.Size)-1) != 0 {
		return false
	}
	acc, vpage := load, va&^mem.PageMask
	if s.Store {
		if acc = store; vpage == c.handover.noted || c.ctx.HasTable(va) {
			return false // no need to look for it twice each time
		}
	}
	dropped := c.ctx.frame.Dropped
	if _, ok := c.translate(va, acc); !ok || c.resample || c.ctx.frame.Dropped != dropped {
		return false
	}
	if s.Store {
		if c.ctx.Write[tlb.WriteIndex(vpage)].Tag != vpage && !c.ctx.HasTable(va) {
			c.handover.noted = vpage
			return false
		}
		return true
	}
	return c.ctx.Read[tlb.ReadIndex(vpage)].Tag == vpage
}

// nativePage is where the translations of a page are.
func (e *engine) nativePage(cp *codePage, v variant) *jit.Page {
	p := &cp.native[v]
	if *p == nil {
		*p = e.jit.NewPage()
	}
	return *p
}

// codeOf is a page of code for the translator, by an address in it.
func (e *engine) codeOf(cp *codePage, va uint64, v variant) jit.Code {
	return jit.Code{
		Bytes: e.sys.RAM.Page(cp.pfn), VA: va &^ mem.PageMask,
		Vectors: v&withVectors != 0, User: v&ofPrograms != 0, Traps: v&trapping != 0, Compat: cp.mode == isa.Bits32,
	}
}

// variant is which translations of a page serve the processor as it is. Kernels and programs have
// their own: instructions mean other things to them.
type variant uint8

const (
	withVectors variant = 1 << iota
	ofPrograms
	trapping // these may take exceptions of floating point
	variants = 1 << iota

	untranslated = trapping // no kernel has that
)

func (c *CPU) variant() variant {
	if c.cpl == 0 {
		return c.variantOfPrograms() & withVectors
	}
	return c.variantOfPrograms()
}

func (c *CPU) variantOfPrograms() (v variant) {
	v = ofPrograms
	if c.vectorsOn() {
		v |= withVectors
	}
	if jit.Unmasked(c.mxcsr) != 0 {
		v |= trapping
	}
	return v
}

// trapsAtOnce reports whether translated code would not notice an exception of floating point: one whose flag is set already, or a tiny
// result that is exact, which has none while it is masked.
func (c *CPU) trapsAtOnce() bool { return jit.Unmasked(c.mxcsr)&(c.mxcsr|vector.UE) != 0 }

// translation is the address of the code at an offset, or 0.
func (cp *codePage) translation(off uint16, v variant) uintptr {
	if p := cp.native[v]; p != nil {
		return p.Target(off)
	}
	return 0
}

// dropTranslated empties the cache of translated code.
func (e *engine) dropTranslated() {
	for _, p := range e.sys.code.live {
		for cp := e.sys.code.pages[p]; cp != nil; cp = cp.next {
			cp.native, cp.edges, cp.landings = [variants]*jit.Page{}, nil, nil
		}
	}
	e.forgetLandings()
	e.sys.DropJumps()
	e.jit.Reset()
	if e.direct != nil {
		e.direct.Renew()
	}
	e.renewal.begin(e.jit.Stats.Insts)
}
