// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/direct"
	"tandem/internal/machine/x86/isa"
	"tandem/internal/machine/x86/jit"
)

// A program that has been busy for a while runs as direct code, with the host's MMU. The host must first map its
// pages, and a program that ends soon afterwards never earns that back. Nobody knows when it will end, but its misses
// of the software TLB show what the mappings will cost. So it waits until direct code would have saved that much
// already, in steps and in traces that are translated in vain. If page faults then cost more than the mapping saves,
// the program returns to the software TLB for a while.

// DirectAfter is the least number of steps after which a program runs as direct code. Tests set it to 0, which also
// removes the wait after a fallback.
var DirectAfter int64 = 2 << 20

// Costs, in steps.
const (
	firstCredit = 64 << 20 // the net loss after which a program falls back: some tens of milliseconds
	blockCost   = 1000     // for each block that is interpreted because direct code may not run
	traceCost   = 3000     // for each instruction that becomes part of a trace, and will be translated again as direct code
	missCost    = 1000     // for each miss of the software TLB, which direct code would avoid
)

// account decides whether the program of a context runs as direct code.
type account struct {
	direct    bool  // the program runs as direct code
	steps     int64 // if direct, the credit that it has left; otherwise its progress toward DirectAfter
	fallbacks uint8 // how often it has fallen back to the software TLB

	translated int64                   // its instructions that became traces
	began      event.Step              // at which it used its first page
	mappings   int64                   // about so many the host would have made for it by now
	mapped     [mappedBits / 64]uint64 // their addresses, hashed
}

// mappedBits also bounds the count of mappings, and so the wait of a large program.
const mappedBits = 1 << 14

// addSteps counts steps that ran with the software TLB.
func (a *account) addSteps(steps uint64) {
	if !a.direct {
		a.steps += int64(steps)
	}
}

// addPage counts a page that the software TLB has loaded, by its address and its offset in RAM. One mapping covers a
// whole folio or huge page, and the pages of those have the same place in it on both sides.
func (a *account) addPage(now event.Step, vpage, off uint64) {
	const folio, hugePage = 64 << 10, 2 << 20
	if a.mappings == 0 {
		a.began = now
	}
	switch {
	case (vpage^off)%hugePage == 0:
		vpage -= vpage % hugePage
	case (vpage^off)%folio == 0:
		vpage -= vpage % folio
	}
	i := vpage * 0x9e3779b97f4a7c15 >> 32 % mappedBits
	if word, bit := &a.mapped[i/64], uint64(1)<<(i%64); *word&bit == 0 {
		*word |= bit
		a.mappings++
	}
}

// addGain counts steps that ran as direct code, less their costs. The program falls back when its credit is
// used up.
func (a *account) addGain(steps int64) {
	if a.steps = min(a.steps+steps, a.credit()); a.steps < 0 {
		a.fallBack()
	}
}

// credit returns the most credit that a program can have. It grows with each fallback, because a large
// program has much to map before it gains.
func (a *account) credit() int64 { return firstCredit << min(a.fallbacks, 4) }

// fallBack returns the program to the software TLB. The wait until its next try doubles each time.
func (a *account) fallBack() {
	*a = account{steps: -DirectAfter << 9 << a.fallbacks, fallbacks: min(a.fallbacks+1, 8)}
}

// directAllowed reports whether the vCPU is in the state that direct.Processor requires.
func (e *engine) directAllowed(c *CPU) bool {
	return c.cpl == 3 && e.direct != nil && c.mode == isa.Bits64 && c.flags&flagDF == 0 && c.cr4&cr4TSD == 0 &&
		c.vectorsOn() && c.breaks.data == 0 && c.sys.probe == nil && (!c.sys.AVX512 || jit.Unmasked(c.mxcsr) == 0)
}

// directAfter returns the number of steps after which the current program runs as direct code. Traces are slow
// with unmasked floating-point exceptions, and direct code is not.
func (c *CPU) directAfter() int64 {
	if c.handover.variant&trapping != 0 {
		return DirectAfter / 16
	}
	return DirectAfter
}

// longestWait is how many times DirectAfter a program waits at most.
const longestWait = 256

// coldWait is how many times DirectAfter a program runs before its traces count. Most programs of a boot are cold, and end sooner.
const coldWait = 8

// ageShare is the part of the machine's steps that counts for a program which shares the vCPU with many others. Such a program
// is likely to be a server's worker, and to live long.
const ageShare = 4

// hasEarnedMappings reports whether the current program has cost as many steps as its mappings would. Each takes a fault,
// and about as much again later, when it is changed and removed.
func (e *engine) hasEarnedMappings(c *CPU) bool {
	a := &c.ctx.account
	steps := a.steps
	if steps/coldWait >= c.directAfter() {
		steps += a.translated * traceCost
	}
	steps = max(steps, int64(c.Step()-a.began)/ageShare)
	return steps >= 2*e.mappingCost(a) || steps/longestWait >= c.directAfter()
}

// mappingCost estimates what the host would have spent on a program's mappings so far.
func (e *engine) mappingCost(a *account) int64 {
	prices := e.direct.Prices()
	return a.mappings * (prices.Fault + prices.Map)
}

// isDue reports whether the current program should be promoted, by the earlier runs of its executable if there were any.
func (e *engine) isDue(c *CPU) bool {
	run := &c.ctx.run
	if past, known := e.programs.find(run.executable); known && !run.promoted {
		if past.balance > 0 {
			return true
		}
		if run.steps < min(2*past.steps, longestWait*c.directAfter()) {
			return false
		}
	}
	return e.hasEarnedMappings(c)
}

// usesDirect reports whether the current program runs as direct code, and promotes it if it is due.
func (e *engine) usesDirect(c *CPU) bool {
	x := c.ctx
	if x.account.direct || x.account.steps < c.directAfter() || !e.directAllowed(c) || !e.isDue(c) {
		return x.account.direct
	}
	if x.space == nil {
		if x.space = e.direct.Open(&pageTables{c: c, x: x}); x.space == nil {
			x.account.fallBack()
			return false
		}
		x.Mirror = x.space
	}
	x.account.direct, x.account.steps, x.run.promoted = true, x.account.credit(), true
	x.SetVariant(int(untranslated)) // empties the jump cache, so that a kernel's trace exits when it returns to this program
	return true
}

// runDirect executes at least one step of a program that runs as direct code, or ends the run. It reports whether
// the following code is known to be cold.
func (e *engine) runDirect(c *CPU) (cold bool) {
	switch {
	case c.left < direct.Margin:
		e.finishSteps(c)
	case e.direct.Busy():
		c.interpret(maxCold)
	case !e.directAllowed(c):
		c.ctx.account.addGain(-blockCost)
		c.interpretUncached(maxBlock)
	case !e.isDirectEntry(c):
		c.interpretUncached(maxBlock)
	default:
		return e.enterDirect(c)
	}
	return false
}

// isDirectEntry reports whether direct code should be entered at rip. Interrupts and faults return to
// arbitrary instructions, and few of those are worth a translation of their own.
func (e *engine) isDirectEntry(c *CPU) bool {
	cp := c.ctx.code(c.rip)
	return cp == nil || cp.direct != nil && cp.direct.Has(c.rip) || e.hotness.isHot(cp.id|c.rip&mem.PageMask)
}

// enterDirect runs direct code and the system calls that it makes, and handles the exit that ends them. It reports
// whether the following code is known to be cold.
func (e *engine) enterDirect(c *CPU) (cold bool) {
	x, p := c.ctx, &c.handover.direct
	space := x.space
	p.RIP, p.FS, p.Flags, p.MXCSR, p.Control, p.Left = c.rip, c.r[bases+isa.FS], c.lazy.get(), c.mxcsr, uint16(c.x87.Control()), c.left
	c.handover.shared.Control, c.handover.shared.Current = uint64(p.Control), 0
	e.checkKernel(c)
	e.preloadX87(c)
	interpret := space.Execute(p)
	if x.account.direct {
		steps := int64(c.left - p.Left - p.KernelSteps)
		x.run.addDirect(steps, space.Cost)
		x.account.addGain(steps - space.Cost)
	}
	c.left, p.KernelSteps, space.Cost = p.Left, 0, 0
	e.applyTraceEffects(c)
	if p.InKernel {
		return e.handleExits(c, p.KernelLeft)
	}
	c.rip, c.mxcsr = p.RIP, p.MXCSR
	c.lazy.set(p.Flags)
	e.unloadX87(c)
	if p.Changed {
		e.runChanged(c)
	} else if interpret && c.left > 0 {
		e.interpretOne(c)
	}
	return false
}

// syscallThunk implements direct.Processor.SyscallThunk. Whatever Go has done for the program since enterDirect
// may have dropped contexts, or changed page tables that the kernel shares.
func (e *engine) syscallThunk(c *CPU) uint64 {
	s, p := &c.handover.shared, &e.pins
	if c.resample || p.mayBeStale && len(p.pages) > 0 || s.SyscallFrame == 0 || s.Siblings[jit.User] == 0 {
		return 0
	}
	return e.jit.EnterSyscall()
}

// Ended implements tlb.Pairs.
func (x *context) Ended() {
	e := &x.sys.engine
	if x.account.steps != 0 {
		e.flush.ended++
	}
	if e.direct != nil {
		e.programs.note(x.run, e.mappingCost(&x.account))
	}
	if x.space != nil {
		x.space.Close()
	}
	x.account, x.run = account{}, programRun{}
}
