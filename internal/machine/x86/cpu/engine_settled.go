// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
)

// When a guest rests after its boot, or has settled into a steady workload, its kernel is translated again with mapped accesses
// (engine_kernel.go) and as pinned traces (engine_pins.go). This file has what both share: they are tried until
// they cost more than they save, and they rely on the upper half of the address space being the same everywhere.

// settledKernel is the engine's state for that.
type settledKernel struct {
	retranslate bool   // retranslateKernel is due before the next run
	booting     bool   // unsettle is due before the next run
	traceSteps  uint64 // at the last check of the workload
	rights      rights // those of the contexts that the kernel's traces ran in, as far as they matter to the kernel

	ranPrograms bool        // since the reset, so this is no firmware or boot loader
	rested      bool        // since then
	restFrom    event.Ticks // when the current second of guest time began
	restStep    event.Step  // and the step then
}

// kernelTrial is the account of one of the two ways.
type kernelTrial struct {
	on        bool
	credit    int64
	steps     uint64 // the steps of traces when the credit was last updated
	notBefore uint64 // the steps before which it is not tried again
	fallbacks uint8
}

// kernelCredit is the net loss after which a trial ends, in steps as in package direct. That is about two seconds,
// so that scripts and upgrades leave the kernel settled.
const kernelCredit = 4 << 30

// traceSteps counts the steps that traces have run.
func (e *engine) traceSteps() uint64 { return e.jit.Stats.Steps - e.jit.Stats.Direct }

func (t *kernelTrial) isDue(steps uint64) bool { return !t.on && steps >= t.notBefore }

func (t *kernelTrial) begin(steps uint64) { t.on, t.credit, t.steps = true, kernelCredit, steps }

// charge subtracts a cost from the credit, and adds half a step for each step that traces have run. It reports
// whether the credit is used up, which ends the trial. The wait until the next one doubles each time.
func (t *kernelTrial) charge(cost int64, steps uint64) (ended bool) {
	t.credit, t.steps = min(t.credit+int64(steps-t.steps)/2, kernelCredit)-cost, steps
	if t.credit >= 0 {
		return false
	}
	t.on, t.notBefore, t.fallbacks = false, steps+16*flushCheckSteps<<t.fallbacks, min(t.fallbacks+1, 8)
	return true
}

// considerTrials is called at each check of the workload, with the steps since the last one. A trial begins in a
// calm guest that runs at least one in 32 of its steps as traces. Others would never earn back its costs.
// The share is small because a kernel that runs between long stretches of a program finds the host's caches cold, and
// so takes several times as long for each step.
func (e *engine) considerTrials(calm bool, steps uint64) {
	s, now := &e.settled, e.traceSteps()
	if calm && now-s.traceSteps >= steps/32 && (e.pins.isDue(now) || e.kernel.mmu != nil && e.kernel.isDue(now)) {
		s.retranslate = true
	}
	s.traceSteps = now
}

// restSteps is how many steps a guest executes in a second of rest, at most. A boot executes about ten times as many.
const restSteps = 64 << 20

// settleAtRest settles the kernel in the guest's first quiet second. The boot is then over, and the flush delays no client.
func (e *engine) settleAtRest(step event.Step) {
	s := &e.settled
	if s.rested || !s.ranPrograms {
		return
	}
	now := e.sys.Clock.At(step)
	if now-s.restFrom < event.TicksPerSecond {
		return
	}
	s.rested = s.restStep != 0 && step-s.restStep < restSteps
	s.restFrom, s.restStep = now, step
	if s.rested && e.pins.isDue(e.traceSteps()) {
		e.retranslateKernel()
		e.flush.expectWorkload(e.jit.Stats.Insts)
	}
}

// Settle makes the engine treat the guest as settled before its next run. It changes only the speed.
func (s *System) Settle() { s.engine.settled.retranslate = s.engine.jit != nil }

// ExpectBoot tells the engine that the machine was reset. It changes only the speed.
func (s *System) ExpectBoot() { s.engine.settled.booting = s.engine.jit != nil }

// unsettle starts from scratch. Otherwise a boot would run as a settled kernel until both trials have failed, with a flush for
// each, and the new kernel would then wait for its next ones.
func (e *engine) unsettle() {
	if e.kernel.on {
		e.unmapKernel()
	} else {
		e.flushCode()
	}
	e.kernel.kernelTrial, e.pins.kernelTrial, e.settled = kernelTrial{}, kernelTrial{}, settledKernel{traceSteps: e.traceSteps()}
	stats := &e.jit.Stats
	e.flush = flushPolicy{steps: stats.Steps, insts: stats.Insts}
	e.flush.expectWorkload(stats.Insts)
	e.sys.Forget()
}

// retranslateKernel flushes the code cache, and begins the trials that are due.
func (e *engine) retranslateKernel() {
	e.settled.retranslate = false
	e.flushCode()
	steps := e.traceSteps()
	if e.pins.isDue(steps) {
		e.pins.begin(steps)
	}
	if e.kernel.mmu != nil && e.kernel.isDue(steps) {
		e.mapKernel()
	}
	e.sys.Flush() // zones and pinned pages are made when the TLB is filled
}

// checkKernelPages drops the mapped and pinned pages that do not hold for the vCPU's address space and state. It
// comes before traces run, which keep that address space until they exit.
func (e *engine) checkKernelPages(c *CPU) {
	key := c.tlbs.Key()
	if r := rights(key.Rights) & (longMode | noExecute | smep); r != e.settled.rights {
		e.settled.rights = r
		c.sys.Kernel.Clear()
	} else if e.kernel.on && (c.breaks.data != 0 || c.sys.probe != nil) {
		e.kernel.pages.Clear()
	}
	if c.sys.MirrorRoot(key.Root, topLevel); e.pins.mayBeStale {
		e.checkPins(c)
	}
}

// kernelWalk finds a page of RAM that a 64-bit kernel may access without setting an accessed bit, and has its
// tables watched. has is the bits that all entries of the walk have, but the dirty bit of the last.
func (c *CPU) kernelWalk(vpage uint64, acc access) (off, has uint64, ok bool) {
	key := c.tlbs.Key()
	w := walker{c: c, va: vpage, acc: acc, rights: rights(key.Rights) &^ (asUser | smap), quiet: true}
	if w.rights&longMode == 0 {
		return 0, 0, false
	}
	pa, ok := w.walk(key.Root, topLevel)
	if ok {
		off, ok = c.sys.RAM.Offset(pa, mem.PageSize)
	}
	if !ok {
		return 0, 0, false
	}
	has = w.value[w.n-1]
	for _, pte := range w.value[:w.n-1] {
		has &= pte | pteDirty
	}
	if has&pteAccessed == 0 {
		return 0, 0, false
	}
	c.tlbs.Walked(&w.path, vpage)
	return off, has, true
}

// kernelMirror implements tlb.KernelMirror for the mapped and the pinned pages.
type kernelMirror struct{ *engine }

func (m kernelMirror) Drop(vpage uint64) {
	if _, pinned := m.pins.find(vpage &^ mem.PageMask); pinned {
		m.pins.mayBeStale = true
	}
	if m.kernel.on {
		m.kernel.pages.Drop(vpage)
	}
}

func (m kernelMirror) DropStores(p mem.PFN) {
	if m.kernel.on {
		m.kernel.pages.DropStores(p)
	}
}

func (m kernelMirror) Clear() {
	m.pins.mayBeStale = len(m.pins.pages) > 0
	if m.kernel.on {
		m.kernel.pages.Clear()
	}
}

func (m kernelMirror) Empty() bool {
	return len(m.pins.pages) == 0 && (!m.kernel.on || m.kernel.pages.Empty())
}
