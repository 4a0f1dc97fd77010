// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/machine/core"
	"tandem/machine/mem"
	"tandem/machine/x86/isa"
	"tandem/machine/x86/jit"
	"tandem/machine/x86/kernelmap"
)

// Once a guest has settled into a steady workload, its kernel is translated again with mapped accesses: see
// package kernelmap. A page is mapped when such an access faults on it. An instruction whose faults do not
// end goes back to the software TLB, and so does the whole kernel if its faults cost more than mapping saves.

// kernelMMU is the engine's state for that.
type kernelMMU struct {
	mmu    core.MMU       // nil if the host does not lend it
	pages  *kernelmap.Map // nil until it is first used
	wanted bool           // it is to be turned on
	on     bool           // kernel traces have mapped accesses
	// rights are those of the contexts that the pages were mapped for, as far as they matter to the kernel.
	rights rights

	faults   map[uint64]uint8     // the recent faults of each instruction, weighted, by its offset in RAM
	excluded map[mem.PFN][]uint16 // the instructions that use the software TLB
	touched  map[uint64]bool      // the 2 MiB parts of RAM that have been mapped
	busy     int64                // the costs since the vCPU began its run

	credit         int64
	steps, changes uint64 // the steps of traces, and Map.Changes, when the credit was last updated
	forgetAt       uint64 // the steps at which faults is emptied
	notBefore      uint64 // the steps before which the kernel is not mapped again
	fallbacks      uint8
}

// Costs, in steps as in package direct. A step of a trace is counted as saving half a step.
const (
	kernelCredit      = 128 << 20
	kernelFaultCost   = 6_000
	kernelChangeCost  = 10_000
	kernelExcludeCost = 100_000   // for translating a page again
	kernelTouchCost   = 1_000_000 // for the first mapping in each 2 MiB of RAM
	kernelMaxBusy     = 6_000_000 // in one run, after which no page is mapped

	// An instruction is excluded when its faults weigh maxFaults within faultPeriod steps. A fault weighs 1 if
	// it maps a new page, and vainFault if the access would fault again.
	maxFaults   = 48
	vainFault   = 16
	faultPeriod = 1 << 28
)

// traceSteps counts the steps that traces have run.
func (e *engine) traceSteps() uint64 { return e.jit.Stats.Steps - e.jit.Stats.Direct }

// wantKernelMapped is called when the guest has settled. It reports whether the kernel will be mapped before the
// next run.
func (e *engine) wantKernelMapped() bool {
	k := &e.kernel
	k.wanted = !k.on && k.mmu != nil && e.traceSteps() >= k.notBefore
	return k.wanted
}

// mapKernel flushes the code cache, and has the kernel's new traces use mapped accesses if the host agrees.
func (e *engine) mapKernel() {
	k := &e.kernel
	k.wanted = false
	e.flushCode()
	if k.pages == nil {
		if k.pages = kernelmap.New(k.mmu); k.pages == nil || !k.mmu.Catch(e.jit.Faults()) {
			k.mmu = nil
			return
		}
		e.direct.SetAside(kernelmap.MaxMappings)
		e.sys.Kernel, k.touched = k.pages, map[uint64]bool{}
	}
	k.on, k.credit, k.steps, k.changes = true, kernelCredit, e.traceSteps(), k.pages.Changes
	k.faults, k.excluded = map[uint64]uint8{}, map[mem.PFN][]uint16{}
	e.sys.Flush() // zones are added when the TLB is filled
}

// unmapKernel returns the kernel to the software TLB. The wait until the next try doubles each time.
func (e *engine) unmapKernel() {
	k := &e.kernel
	k.on, k.faults, k.excluded = false, nil, nil
	k.notBefore, k.fallbacks = e.traceSteps()+8*flushCheckSteps<<k.fallbacks, min(k.fallbacks+1, 8)
	k.pages.Clear()
	e.flushCode()
}

// mappedIn says which accesses are mapped in a variant of a page's traces.
func (e *engine) mappedIn(cp *codePage, v variant) jit.Mapped {
	if k := &e.kernel; k.on && v&userMode == 0 && cp.mode == isa.Bits64 {
		return jit.Mapped{Table: lowAddress(k.pages.Table()), Excluded: k.excluded[cp.pfn]}
	}
	return jit.Mapped{}
}

// checkKernelPages unmaps the kernel's pages unless they hold for the vCPU's address space and state. It comes
// before traces run, which keep that address space until they exit.
func (e *engine) checkKernelPages(c *CPU) {
	k, key := &e.kernel, c.tlbs.Key()
	if r := rights(key.Rights) & (longMode | noExecute); r != k.rights || c.breaks.data != 0 || c.sys.probe != nil {
		k.rights = r
		k.pages.Clear()
	}
	c.sys.MirrorRoot(key.Root, topLevel)
}

// handleKernelFault executes the instruction whose mapped access has faulted at a host address, and then sees to
// it that the access does not keep faulting.
func (e *engine) handleKernelFault(c *CPU, host uint64, stores bool) {
	k, cp, off := &e.kernel, c.ctx.code(c.rip), uint16(c.rip&mem.PageMask)
	e.interpretOne(c)
	k.busy += kernelFaultCost
	cost := int64(kernelFaultCost)
	if k.busy > kernelMaxBusy {
		e.endsEarly(c)
	} else if weight := e.mapFaulted(c, host, stores); cp != nil && k.countFault(cp.pfn, off, weight, e.traceSteps()) {
		k.excluded[cp.pfn] = append(k.excluded[cp.pfn], off)
		c.sys.dropCodePage(cp.pfn)
		cost += kernelExcludeCost
	}
	steps, changes := e.traceSteps(), k.pages.Changes
	e.jit.Stats.Mappings += changes - k.changes
	k.credit = min(k.credit+int64(steps-k.steps)/2, kernelCredit) - cost - int64(changes-k.changes)*kernelChangeCost
	if k.steps, k.changes = steps, changes; k.credit < 0 {
		e.unmapKernel()
	}
}

// countFault adds a fault of an instruction, and reports whether the instruction is to be excluded.
func (k *kernelMMU) countFault(p mem.PFN, off uint16, weight uint8, steps uint64) bool {
	if steps >= k.forgetAt {
		k.forgetAt = steps + faultPeriod
		clear(k.faults)
	}
	at := uint64(p)<<mem.PageShift | uint64(off)
	if k.faults[at] += weight; k.faults[at] < maxFaults {
		return false
	}
	delete(k.faults, at)
	return true
}

// mapFaulted maps the page of a host address that has faulted, and returns the weight of the fault.
func (e *engine) mapFaulted(c *CPU, host uint64, stores bool) (weight uint8) {
	k := &e.kernel
	va, ok := k.pages.GuestAddress(host &^ mem.PageMask)
	if e.checkKernelPages(c); !ok || k.rights&longMode == 0 || c.breaks.data != 0 || c.sys.probe != nil {
		return vainFault
	}
	off, allowed := c.kernelRights(va)
	had := k.pages.Rights(va)
	if allowed > had {
		if part := off >> 21; !k.touched[part] {
			k.touched[part] = true
			k.busy += kernelTouchCost
		}
		k.busy += kernelChangeCost
		k.pages.Grant(va, off, allowed)
	}
	switch has := k.pages.Rights(va); {
	case has == had, stores && has != kernelmap.ReadWrite:
		return vainFault
	case had == kernelmap.None:
		return 1
	}
	return 0 // the state hash write-protects every page now and then
}

// kernelRights returns what the kernel may do with a page without any side effect, and the page's offset in RAM.
// User pages are left out, because the rights to them depend on RFLAGS.AC.
func (c *CPU) kernelRights(vpage uint64) (off uint64, r kernelmap.Rights) {
	key := c.tlbs.Key()
	w := walker{c: c, va: vpage, acc: load, rights: rights(key.Rights) &^ (asUser | smap), quiet: true}
	pa, ok := w.walk(key.Root, topLevel)
	if ok {
		off, ok = c.sys.RAM.Offset(pa, mem.PageSize)
	}
	all := ^uint64(0)
	for _, pte := range w.value[:w.n] {
		all &= pte
	}
	if !ok || all&(pteUser|pteAccessed) != pteAccessed {
		return 0, kernelmap.None
	}
	c.tlbs.Walked(&w.path, vpage)
	c.sys.RAM.Use(mem.PFN(off >> mem.PageShift))
	if all&pteWrite != 0 && w.value[w.n-1]&pteDirty != 0 && c.tlbs.MirrorStores(vpage, off) {
		return off, kernelmap.ReadWrite
	}
	return off, kernelmap.Read
}
