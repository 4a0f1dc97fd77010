// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"bytes"

	"tandem/machine/mem"
	"tandem/machine/x86/direct"
	"tandem/machine/x86/isa"
)

// A program that has been at work for a while runs with the host's MMU (package direct), for as long as that pays.

// DirectAfter is after how many steps a program does so. Tests set it to 0: then it always pays.
var DirectAfter int64 = 2 << 20

// Costs, in steps.
const (
	firstCredit = 64 << 20 // what a program may lose that way before it goes back: some tens of milliseconds
	blockCost   = 1000     // of one that the interpreter has meanwhile
	missCost    = 1000     // of a TLB, without the host's MMU
)

// account is what decides that for the program of a context.
type account struct {
	mapped bool  // it runs with the host's MMU
	steps  int64 // that it has gained so; else those that it has run without
	losses uint8 // how often it has gone back
}

// ran counts steps without the host's MMU.
func (a *account) ran(steps uint64) {
	if !a.mapped {
		a.steps += int64(steps)
	}
}

// gained counts steps with it, less their costs.
func (a *account) gained(steps int64) {
	if a.steps = min(a.steps+steps, a.credit()); a.steps < 0 {
		a.lost()
	}
}

// credit grows with the wait before it: a large program has much to map before it gains.
func (a *account) credit() int64 { return firstCredit << min(a.losses, 4) }

// lost has the program wait, twice as long each time.
func (a *account) lost() {
	*a = account{steps: -DirectAfter << 9 << a.losses, losses: min(a.losses+1, 8)}
}

// mayGoDirect reports whether the processor is as package direct needs it.
func (e *engine) mayGoDirect(c *CPU) bool {
	return c.cpl == 3 && e.direct != nil && c.mode == isa.Bits64 && c.flags&flagDF == 0 && c.cr4&cr4TSD == 0 &&
		c.variantOfPrograms() == ofPrograms|withVectors && c.breaks.data == 0 && c.sys.probe == nil
}

// goesDirect reports whether the program at hand runs with the host's MMU.
func (e *engine) goesDirect(c *CPU) bool {
	x := c.ctx
	if x.account.mapped || x.account.steps < DirectAfter || !e.mayGoDirect(c) {
		return x.account.mapped
	}
	if x.space == nil {
		if x.space = e.direct.Open(&program{c: c, x: x}); x.space == nil {
			x.account.lost()
			return false
		}
		x.Mirror = x.space
	}
	x.account.mapped, x.account.steps = true, x.account.credit()
	x.SetVariant(int(untranslated)) // so the kernel's code leaves where it comes back
	return true
}

// runDirect executes a step at least, or ends the turn.
func (e *engine) runDirect(c *CPU) {
	switch {
	case c.left < direct.Margin:
		e.finishSteps(c)
	case e.direct.Busy():
		c.interpret(maxCold)
	case !e.mayGoDirect(c):
		c.ctx.account.gained(-blockCost)
		c.stroll(maxBlock)
	case !e.isEntry(c):
		c.stroll(maxBlock)
	case e.runMapped(c) && c.left > 0 && !e.callsKernel(c):
		e.single(c)
	}
}

// isEntry reports whether translated code is to be entered at rip. Interrupts and faults come anywhere: few such places are worth their own.
func (e *engine) isEntry(c *CPU) bool {
	cp := c.ctx.code(c.rip)
	return cp == nil || cp.direct != nil && cp.direct.Has(c.rip) || e.warmth.isHot(cp.id|c.rip&mem.PageMask)
}

// runMapped runs that code, and reports whether it has left the next instruction to others.
func (e *engine) runMapped(c *CPU) bool {
	x, p := c.ctx, &c.handover.lent
	space := x.space
	p.RIP, p.FS, p.Flags, p.MXCSR, p.Control, p.Left = c.rip, c.r[bases+isa.FS], c.lazy.get(), c.mxcsr, uint16(c.x87.Control()), c.left
	interpret := space.Execute(p)
	if x.account.mapped {
		x.account.gained(int64(c.left-p.Left) - space.Cost)
	}
	c.rip, c.mxcsr, c.left, space.Cost = p.RIP, p.MXCSR, p.Left, 0
	c.lazy.set(p.Flags)
	e.takeUnit(c)
	return interpret
}

// callsKernel has package jit execute a SYSCALL at rip, and the kernel behind it. It reports whether that is what it did.
func (e *engine) callsKernel(c *CPU) bool {
	cp, off := c.ctx.code(c.rip), uint16(c.rip&mem.PageMask)
	if cp == nil || c.resample || !bytes.HasPrefix(c.sys.RAM.Page(cp.pfn)[off:], []byte{0x0f, 0x05}) {
		return false
	}
	code := cp.translation(off, c.variant())
	if code == 0 {
		e.heat(cp, c.rip, c.variant())
		return false
	}
	e.runTranslated(c, code)
	return true
}

// Ended implements tlb.Pairs.
func (x *context) Ended() {
	if x.space != nil {
		x.space.Close()
	}
	x.account = account{}
}
