// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"slices"

	"tandem/machine/mem"
	"tandem/machine/x86/jit"
)

// landing is a page of code that bridges of translated code lead to. To one of its last instructions, which reaches into
// the page behind, leads another landing, which is both.
type landing struct {
	page, behind *codePage
	bridges      []uint32 // as the Cache knows them
}

// landings are those of a machine, by the numbers that translated code and the contexts have for them. 0 is none.
type landings struct {
	all  []landing
	free []uint16
	hand int // goes round in all, for one to give up
}

// landing returns the number of one, a new one if need be.
func (e *engine) landing(page, behind *codePage) uint16 {
	for _, n := range page.landings {
		if l := &e.landings.all[n]; l.page == page && l.behind == behind {
			return n
		}
	}
	n := e.freeLanding(page, behind)
	e.landings.all[n] = landing{page: page, behind: behind}
	page.landings = append(page.landings, n)
	if behind != nil {
		behind.landings = append(behind.landings, n)
	}
	e.forgetLanding(n)
	return n
}

// freeLanding returns the number of none. If all are taken, the code of some page must go.
func (e *engine) freeLanding(page, behind *codePage) (n uint16) {
	a := &e.landings
	for len(a.free) == 0 && len(a.all) == jit.NumLandings {
		a.hand = a.hand%(jit.NumLandings-1) + 1
		if old := a.all[a.hand].page; old != page && old != behind {
			e.sys.CodeWritten(old.pfn)
		}
	}
	if last := len(a.free) - 1; last >= 0 {
		n, a.free = a.free[last], a.free[:last]
		return n
	}
	a.all = append(a.all, landing{})
	return uint16(len(a.all) - 1)
}

// forgetLanding has no context know where a landing is.
func (e *engine) forgetLanding(n uint16) {
	for _, c := range e.sys.CPUs {
		for _, x := range c.contexts {
			x.frame.Landings[n] = jit.NoPage
		}
	}
}

// dropLandings is for a page of code that is no more.
func (e *engine) dropLandings(cp *codePage) {
	for _, n := range cp.landings {
		l := &e.landings.all[n]
		for _, b := range l.bridges {
			e.jit.Cut(b)
		}
		e.forgetLanding(n)
		for _, other := range [...]*codePage{l.page, l.behind} {
			if other != nil && other != cp {
				other.landings = slices.DeleteFunc(other.landings, func(m uint16) bool { return m == n })
			}
		}
		*l = landing{}
		e.landings.free = append(e.landings.free, n)
	}
	cp.landings = nil
}

// forgetLandings is for an empty cache of translated code.
func (e *engine) forgetLandings() {
	e.forgetReturns()
	for n := range e.landings.all {
		e.forgetLanding(uint16(n))
	}
	e.landings = landings{all: make([]landing, 1)}
	e.forgetLanding(0)
}

// forgetReturns is for code that is no more.
func (e *engine) forgetReturns() {
	for _, c := range e.sys.CPUs {
		for _, x := range c.contexts {
			x.forgetReturns()
		}
	}
}

// bridge leads a bridge to the code at an address, and reports whether the context knows the way now.
func (e *engine) bridge(c *CPU, va uint64, code, guard, displacement uintptr) bool {
	page, behind := c.ctx.code(va), (*codePage)(nil)
	if page == nil {
		return false
	}
	if code != page.translation(uint16(va&mem.PageMask), c.variant()) {
		if behind = c.ctx.code(va + mem.PageSize); behind == nil {
			return false
		}
	}
	n := e.landing(page, behind)
	c.ctx.frame.Landings[n] = va &^ mem.PageMask
	l := &e.landings.all[n]
	l.bridges = append(l.bridges, e.jit.Bridge(guard, displacement, code, n))
	return true
}

// findLandings tells a context that a page of code has come in.
func (x *context) findLandings(vpage uint64, cp *codePage) {
	for _, n := range cp.landings {
		l, at := &x.sys.engine.landings.all[n], vpage
		if l.page != cp {
			at -= mem.PageSize
		}
		if x.code(at) == l.page && (l.behind == nil || x.code(at+mem.PageSize) == l.behind) {
			x.frame.Landings[n] = at
		}
	}
}

// ForgetPairs implements tlb.Pairs.
func (x *context) ForgetPairs() { x.frame.Dropped++ }

func (x *context) forgetReturns() {
	if j := x.sys.engine.jit; j != nil {
		x.frame.ForgetReturns(j.Nowhere())
	}
}

// ForgetCode implements tlb.Pairs.
func (x *context) ForgetCode(page *codePage) {
	if x.space != nil && page.direct != nil {
		x.space.Unbind(page.direct)
	}
	x.forgetReturns()
	for _, n := range page.landings {
		x.frame.Landings[n] = jit.NoPage
	}
}

// ForgetAllCode implements tlb.Pairs.
func (x *context) ForgetAllCode() {
	if x.space != nil {
		x.space.UnbindAll()
	}
	x.forgetReturns()
	for n := range x.sys.engine.landings.all {
		x.frame.Landings[n] = jit.NoPage
	}
}
