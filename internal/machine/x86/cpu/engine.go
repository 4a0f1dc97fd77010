// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/jit/native"
	"tandem/internal/machine/x86/direct"
	"tandem/internal/machine/x86/emit"
	"tandem/internal/machine/x86/isa"
	"tandem/internal/machine/x86/jit"
	"tandem/internal/machine/x86/wide"
)

// # Why does translated code leave everything unusual to the interpreter?
//
// Translated code handles arithmetic, jumps, TLB hits and the system call path. For anything else, such as a device
// access, a rare control register or a store to a watched page, it exits before the instruction and the interpreter
// executes it. So each such case has one implementation, the JIT cannot raise a trap a step early or late, and a
// recording made with one engine replays on the other.
//
// # Why are translations not kept across a reboot?
//
// Translating takes about an eighth of a boot. The kernel's part of that can't be kept, because its code is relocated
// at each boot. The rest would not pay for a second index by content, and for its rules.
//
// # Why are there two x86 translators?
//
// When the host's MMU maps a program's pages, the program needs no lookups and can run more than twice as fast. But
// host page faults and mappings cost microseconds. Short programs and those that fork often never recover that cost, so
// they use the software TLB. A kernel needs both, instruction by instruction, and so stays in the trace JIT. Each
// translator has its own emitter and table of instruction forms, so that neither can overwrite the other's state.
//
// # Why are translations not saved to disk, or made by a second thread?
//
// A cache on disk helps only short programs such as gcc. It takes hundreds of MB per VM, and whoever can write to it
// can run code in the replica. A translator thread made programs slower on a host with two CPUs, and was not measured
// on larger ones.

// engine chooses which of the three tiers executes a vCPU's next steps, and drives that tier: the
// interpreter, package jit or package direct. A machine has one engine for all its vCPUs.
//
// The engine owns no architectural state. All it holds is caches and counters, so dropping any of it changes
// nothing that a guest can see. Its methods are in the files named engine*.go, and docs/internals/engines.md says
// when code moves between the tiers.
type engine struct {
	sys *System

	jit    *jit.Cache    // nil if the interpreter runs everything
	direct *direct.Cache // nil without the host's MMU
	host   emit.Host

	hotness hotness
	flush   flushPolicy
	targets targetPages
	checked checkedPages
	watches bool // the guest has used a page with a data breakpoint

	kernel   kernelMMU
	programs programHistory
	pins     pinnedKernel
	settled  settledKernel

	release  func(unused []byte) // or nil: see OnFlush
	observer core.Observer
	singles  [isa.NumOps]uint64 // how often translated code left each operation to the interpreter
}

// handover is what the engine keeps for one vCPU. It is part of the CPU, because translated code finds it at
// a fixed offset from the registers.
type handover struct {
	trackedPage uint64 // the last page that the TLB refused for stores, because stores to it are tracked
	shared      jit.Shared
	direct      direct.Processor
	siblings    [jit.NumSiblings]int // the contexts whose frames are in shared.Siblings
	variant     variant              // the variant of user code for which the siblings were found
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
	l.NoXSAVEOPT = e.sys.Quirks.FewerInstructions
	e.jit, e.host, e.hotness = jit.NewCache(rw, rx, l), l.Host, make(hotness, hotnessSlots)
	e.flush.threshold = minFlushInsts
	e.sys.Kernel = kernelMirror{e}
	e.forgetTargets()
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
	e.direct, e.kernel.mmu = direct.New(mmu, e.host, &e.jit.Stats), mmu
	for _, c := range e.sys.CPUs {
		c.handover.direct = direct.Processor{
			Regs: (*[16]uint64)(c.r[:]), Vectors: &c.v, Shared: &c.handover.shared.Shared, Aux: &c.msr.tscAux,
			LoadX87: func() bool { return e.loadX87(c) }, Uppers: c.uppers,
			SyscallThunk: func() uint64 { return e.syscallThunk(c) },
		}
	}
}

// OnFlush sets a function that gets the part of each code cache that a flush has emptied. It may change those bytes.
func (s *System) OnFlush(release func(unused []byte)) { s.engine.release = release }

// Observe reports to o the thunks that all translations share, and every translation made from now on.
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

// ListCode is List for the translations that contain a guest address, as text.
func (s *System) ListCode(va uint64, show func(listing string)) {
	s.List(func(l *emit.Listing) {
		if l.Covers(va) {
			show(l.String())
		}
	})
}

// Stats says what was executed so far, and by which tier.
func (s *System) Stats() *core.Stats {
	out, e := s.stats, &s.engine
	if e.jit != nil {
		out.Translated = e.jit.Stats
		out.Interpreted -= out.Translated.Steps
		out.CodeUsed, out.CodeSize = e.jit.Used(), e.jit.Size()
	}
	if e.direct != nil {
		out.CodeUsed += e.direct.Used()
		out.CodeSize += e.direct.Size()
	}
	return &out
}

// Singles implements core.Engine.
func (s *System) Singles() []core.Count {
	return core.Counts(s.engine.singles[:], func(op int) string { return isa.Op(op).String() })
}

// beginRun is called before a vCPU runs, with the machine's step.
func (e *engine) beginRun(step event.Step) {
	if e.settled.booting {
		e.unsettle()
	}
	e.expireChecked(step)
	if e.direct != nil {
		e.direct.BeginRun(uint64(step))
	}
	if e.jit != nil {
		if e.watches && e.jit.ExpectBreakpoints() {
			e.flushCode()
		}
		e.followWorkload()
		e.settleAtRest(step)
	}
	if e.kernel.busy = 0; e.settled.retranslate {
		e.retranslateKernel()
	}
}

// noteBranch records which way the interpreter took a conditional jump. A trace will go the same way.
func (e *engine) noteBranch(va uint64, taken bool) {
	if e.jit != nil {
		e.jit.Branches.Record(va, taken)
	}
}

// dropPage drops the translations of a page that was overwritten, and all jumps to them.
func (e *engine) dropPage(cp *codePage) {
	e.dropTargets(cp)
	e.unpin(cp)
	if cp.direct != nil {
		e.direct.Drop(cp.direct)
	}
	cp.traces = [variants]*jit.Page{}
}

// maxCold is how many blocks the interpreter runs at a time where translated code cannot run.
const maxCold = 16

// execute runs up to c.left steps, each with the fastest tier that may run it.
func (e *engine) execute(c *CPU) {
	if e.jit == nil {
		c.interpret(allBlocks)
		return
	}
	budget, cold := c.left, false
	e.updateShared(c)
	for c.left > 0 && !c.resample && !e.endsEarly(c) {
		if c.sys.probe != nil && c.left < budget && c.sys.probe.WatchesCode(c.rip) {
			return // a debugger watches this page, so Run checks each instruction
		}
		if cold {
			c.interpretUncached(maxBlock)
			cold = false
		} else if len(e.pins.path) > 0 {
			if !e.extendPath(c) {
				e.translatePath()
			}
		} else if e.usesDirect(c) {
			cold = e.runDirect(c)
		} else if code := e.traceOrInterpret(c); code != 0 {
			cold = e.runTraces(c, code)
		}
	}
}

// finishSteps handles the last steps of a run, which are too few for translated code. It ends the run before
// them if that is allowed, and otherwise interprets them.
func (e *engine) finishSteps(c *CPU) {
	if !e.endsEarly(c) {
		c.interpret(allBlocks)
	}
}

// endsEarly ends the run if it has done the least number of steps that its caller asked for, and reports
// whether it did.
func (e *engine) endsEarly(c *CPU) bool {
	if c.left <= 1 || c.Step() < c.near { // a budget of one step may come from single-stepping or an interrupt shadow
		return false
	}
	*c.sys.Break, c.resample = true, true
	return true
}

// interpretOne makes the interpreter execute one instruction, even if a lookup for it has dropped
// translations.
func (e *engine) interpretOne(c *CPU) {
	again := c.resample
	c.resample = false
	c.interpretUncached(1)
	e.singles[c.scratch[0].Op]++
	c.resample = c.resample || again
}
