// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/internal/machine/core"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/isa"
	"tandem/internal/machine/x86/jit"
	"tandem/internal/machine/x86/kernelmap"
)

// Once a guest has settled into a steady workload, its kernel is translated again with mapped accesses: see
// package kernelmap. A page is mapped when such an access faults on it. An instruction whose faults do not
// end goes back to the software TLB, and so does the whole kernel if its faults cost more than mapping saves.

// kernelMMU is the engine's state for that.
type kernelMMU struct {
	kernelTrial
	mmu   core.MMU       // nil if the host does not lend it
	pages *kernelmap.Map // nil until it is first used

	faults   map[uint64]uint8     // the recent faults of each instruction, weighted, by its offset in RAM
	excluded map[mem.PFN][]uint16 // the instructions that use the software TLB
	touched  map[uint64]bool      // the 2 MiB parts of RAM that have been mapped
	busy     int64                // the costs since the vCPU began its run

	changes  uint64 // Map.Changes when the credit was last updated
	forgetAt uint64 // the steps at which faults is emptied
}

// Costs, in steps as in package direct.
const (
	kernelExcludeCost = 100_000   // for translating a page again
	kernelTouchCost   = 1_000_000 // for the first mapping in each 2 MiB of RAM
	kernelMaxBusy     = 6_000_000 // in one run, after which no page is mapped

	// An instruction is excluded when its faults weigh maxFaults within faultPeriod steps. A fault weighs 1 if
	// it maps a new page, and vainFault if the access would fault again.
	maxFaults   = 48
	vainFault   = 16
	faultPeriod = 1 << 28
)

// unmapKernel returns the kernel to the software TLB.
func (e *engine) unmapKernel() {
	k := &e.kernel
	k.faults, k.excluded = nil, nil
	k.pages.Clear()
	e.flushCode()
}

// mapKernel has the kernel's new traces use mapped accesses, if the host agrees.
func (e *engine) mapKernel() {
	k := &e.kernel
	if k.pages == nil {
		if k.pages = kernelmap.New(k.mmu); k.pages == nil || !k.mmu.Catch(e.jit.Faults()) {
			k.mmu, k.pages = nil, nil
			return
		}
		e.direct.SetAside(kernelmap.MaxMappings)
		k.touched = map[uint64]bool{}
	}
	k.begin(e.traceSteps())
	k.changes, k.faults, k.excluded = k.pages.Changes, map[uint64]uint8{}, map[mem.PFN][]uint16{}
}

// zoneTable returns jit.Mapped.Table for the kernel's traces.
func (e *engine) zoneTable() int32 {
	if !e.kernel.on {
		return 0
	}
	return lowAddress(e.kernel.pages.Table())
}

// mappedIn says which accesses are mapped in a variant of a page's traces.
func (e *engine) mappedIn(cp *codePage, v variant) jit.Mapped {
	if e.kernel.on && v&userMode == 0 && cp.mode == isa.Bits64 {
		return jit.Mapped{Table: e.zoneTable(), Excluded: e.kernel.excluded[cp.pfn]}
	}
	return jit.Mapped{}
}

// handleKernelFault executes the instruction whose mapped access has faulted at a host address, and then sees to
// it that the access does not keep faulting.
func (e *engine) handleKernelFault(c *CPU, host uint64, stores bool) {
	k, cp, off := &e.kernel, c.ctx.code(c.rip), uint16(c.rip&mem.PageMask)
	e.interpretOne(c)
	prices := e.direct.Prices()
	cost := prices.Fault
	k.busy += cost
	if k.busy > kernelMaxBusy {
		e.finishSteps(c) // a backup must finish its run, and in traces each further access would fault
	} else if weight := e.mapFaulted(c, host, stores); cp != nil && k.countFault(cp.pfn, off, weight, e.traceSteps()) {
		e.exclude(cp, off)
		cost += kernelExcludeCost
	}
	changes := k.pages.Changes - k.changes
	k.changes += changes
	e.jit.Stats.Mappings += changes
	if k.charge(cost+int64(changes)*prices.Map, e.traceSteps()) {
		e.unmapKernel()
	}
}

// exclude sends an instruction back to the software TLB, by dropping the traces that contain it.
func (e *engine) exclude(cp *codePage, off uint16) {
	k := &e.kernel
	k.excluded[cp.pfn] = append(k.excluded[cp.pfn], off)
	if cp.pinnedAt != 0 && cp.live && !cp.straddlesAt(off) {
		e.jit.Exclude(cp.pinnedAt+uint64(off), k.excluded[cp.pfn])
	} else {
		e.sys.dropCodePage(cp.pfn)
	}
	e.pins.retired = e.jit.Retired // this is no cost of pinning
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
	if e.checkKernelPages(c); !ok || c.breaks.data != 0 || c.sys.probe != nil {
		return vainFault
	}
	off, allowed := c.kernelRights(va)
	had := k.pages.Rights(va)
	if allowed > had {
		if part := off >> 21; !k.touched[part] {
			k.touched[part] = true
			k.busy += kernelTouchCost
		}
		k.busy += e.direct.Prices().Map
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
	off, has, ok := c.kernelWalk(vpage, load)
	if !ok || has&pteUser != 0 {
		return 0, kernelmap.None
	}
	c.sys.RAM.Use(mem.PFN(off >> mem.PageShift))
	if has&(pteWrite|pteDirty) == pteWrite|pteDirty && c.tlbs.MirrorStores(vpage, off) {
		return off, kernelmap.ReadWrite
	}
	return off, kernelmap.Read
}
