// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/machine/core"
	"tandem/machine/event"
	"tandem/machine/jit/native"
	"tandem/machine/x86/direct"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
	"tandem/machine/x86/jit"
	"tandem/machine/x86/wide"
)

// engine chooses which of the three tiers executes a vCPU's next steps, and drives that tier: the
// interpreter, package jit or package direct. A machine has one engine for all its vCPUs.
//
// The engine owns no architectural state. All it holds is caches and counters, so dropping any of it changes
// nothing that a guest can see. Its methods are in the files named engine*.go, and docs/x86-engines.md says
// when code moves between the tiers.
type engine struct {
	sys *System

	jit    *jit.Cache    // nil if the interpreter runs everything
	direct *direct.Cache // nil without the host's MMU
	host   emit.Host

	warmth   warmth
	renewal  renewal
	landings landings

	observer core.Observer
	singles  [isa.NumOps]uint64 // how often translated code left each operation to the interpreter
}

// handover is what the engine keeps for one vCPU. It is part of the CPU, because translated code finds it at
// a fixed offset from the registers.
type handover struct {
	noted    uint64 // the last page that the TLB refused for stores, because stores to it are tracked
	shared   jit.Shared
	lent     direct.Processor
	partners [jit.NumPartners]int // the contexts whose frames are in shared.Partners
	forms    variant              // the variant of user code for which the partners were found
}

// Translate makes the processors run translated code, which lives in memory with a writable view rw and an
// executable view at rx. It does nothing on a host that cannot run that code.
func (s *System) Translate(rw []byte, rx uintptr) {
	if len(native.Lacks()) > 0 {
		return
	}
	l := layout
	if s.AVX512 {
		rest := (len(rw) - wide.Size) &^ 63
		s.Compute(rw[rest:], rx+uintptr(rest))
		rw, l.AVX512At = rw[:rest:rest], wideLayout
	}
	s.engine.startJIT(rw, rx, l)
}

func (e *engine) startJIT(rw []byte, rx uintptr, l jit.Layout) {
	e.jit, e.host, e.warmth = jit.NewCache(rw, rx, l), l.Host, make(warmth, warmPlaces)
	e.renewal.enough = worthInsts
	e.forgetLandings()
	for _, c := range e.sys.CPUs {
		for _, x := range c.contexts {
			x.prepare(c)
		}
	}
}

// UseMMU lets busy programs run as direct code, with the host's MMU. Call it after Translate.
func (s *System) UseMMU(mmu core.MMU) { s.engine.startDirect(mmu) }

func (e *engine) startDirect(mmu core.MMU) {
	if e.jit == nil {
		return
	}
	e.direct = direct.New(mmu, e.host, &e.jit.Stats)
	for _, c := range e.sys.CPUs {
		c.handover.lent = direct.Processor{
			Regs: (*[16]uint64)(c.r[:]), Vectors: &c.v, Shared: &c.handover.shared.Shared, Aux: &c.msr.tscAux,
			Lend: func() bool { return e.lendUnit(c) }, Uppers: c.uppers,
		}
	}
}

// Observe reports to o the stubs that all translations share, and every translation made from now on.
func (s *System) Observe(o core.Observer) {
	e := &s.engine
	if e.jit != nil {
		e.observer = o
		o(modes[0], e.jit.Thunks())
	}
	if e.direct != nil {
		e.direct.Observe = func(p core.Piece) { o("D", []core.Piece{p}) }
		e.direct.Observe(e.direct.Thunks())
	}
}

// modes are the letters by which an Observer tells kernel code from user code.
var modes = [2]string{"S", "U"}

// List passes to f a listing of every translation made from now on. Call it after Translate and UseMMU.
func (s *System) List(f func(*emit.Listing)) {
	if j := s.engine.jit; j != nil {
		j.List(f)
	}
	if d := s.engine.direct; d != nil {
		d.List(f)
	}
}

// Stats says what was executed so far, and by which tier.
func (s *System) Stats() *core.Stats {
	out, e := s.stats, &s.engine
	if e.jit != nil {
		out.Translated = e.jit.Stats
		out.Interpreted -= out.Translated.Steps
		out.CodeUsed, out.CodeSize = e.jit.Used(), e.jit.Size()
		out.Singles = core.Counts(e.singles[:], func(op int) string { return isa.Op(op).String() })
	}
	if e.direct != nil {
		out.CodeUsed += e.direct.Used()
		out.CodeSize += e.direct.Size()
	}
	return &out
}

// beginRun is called before a vCPU runs, with the machine's step.
func (e *engine) beginRun(step event.Step) {
	if e.direct != nil {
		e.direct.Rest(uint64(step))
	}
}

// noteBranch records which way the interpreter took a conditional jump. A trace will go the same way.
func (e *engine) noteBranch(va uint64, taken bool) {
	if e.jit != nil {
		e.jit.Ways.Note(va, taken)
	}
}

// dropPage drops the translations of a page that was overwritten, and all jumps to them.
func (e *engine) dropPage(cp *codePage) {
	e.dropLandings(cp)
	if cp.direct != nil {
		e.direct.Drop(cp.direct)
	}
	cp.native = [variants]*jit.Page{}
}

// maxCold is how many blocks the interpreter runs at a time where translated code cannot run.
const maxCold = 16

// execute runs up to c.left steps, translated where a block is hot.
func (e *engine) execute(c *CPU) {
	if e.jit == nil {
		c.interpret(allBlocks)
		return
	}
	budget, cold := c.left, false
	e.share(c)
	for c.left > 0 && !c.resample && !e.endsEarly(c) {
		if c.sys.probe != nil && c.left < budget && c.sys.probe.WatchesCode(c.rip) {
			return // Run looks at each instruction there
		}
		if cold {
			c.stroll(maxBlock)
			cold = false
		} else if e.goesDirect(c) {
			e.runDirect(c)
		} else if code := e.translated(c); code != 0 {
			cold = e.runTranslated(c, code)
		}
	}
}

// finishSteps is for those that are too few for translated code: the run ends before them if it may.
func (e *engine) finishSteps(c *CPU) {
	if !e.endsEarly(c) {
		c.interpret(allBlocks)
	}
}

// endsEarly ends the run if it may.
func (e *engine) endsEarly(c *CPU) bool {
	if c.left <= 1 || c.Step() < c.near { // a single step may be due to what comes before or after it
		return false
	}
	*c.sys.Break, c.resample = true, true
	return true
}

// single has the interpreter execute one instruction, even if a look-up for it has dropped translations.
func (e *engine) single(c *CPU) {
	again := c.resample
	c.resample = false
	c.stroll(1)
	e.singles[c.scratch[0].Op]++
	c.resample = c.resample || again
}
