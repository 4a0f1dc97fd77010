// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/machine/tlb"
	"tandem/machine/x86/jit"
	"tandem/machine/x86/x87"
)

// share tells translated code what stays as it is until interrupts are sampled again: whether
// one waits, the time, and the contexts that it may change to. Whatever changes those sets resample.
func (e *engine) share(c *CPU) {
	s := &c.handover.shared
	s.Pending = 0
	if _, ok := c.local.Pending(c.now()); ok || c.nmiMasked { // IRET ends that
		s.Pending = 1
	}
	from, tsc := c.tscLine()
	s.End, s.TSC = uint64(c.end-from), tsc
	e.findPartners(c)
}

// exceptions are those of the x87 unit that may wait.
const exceptions = x87.PE<<1 - 1

// findPartners finds the contexts of the present address space. There are none while instructions
// are looked at one by one.
func (e *engine) findPartners(c *CPU) {
	s := &c.handover.shared
	c.handover.forms = c.variantOfPrograms()
	inKernel := c.handover.forms & withVectors
	s.Partners, s.Entry = [jit.NumPartners]uint64{}, 0
	key := c.tlbs.Key()
	r := rights(key.Rights)
	if r&(longMode|bits64|bits32) != longMode|bits64 || c.flags&flagTF != 0 || c.breaks.code != 0 {
		return
	}
	r &^= asUser | smap
	closed := r
	if c.cr4&cr4SMAP != 0 {
		closed |= smap
	}
	e.findPartner(c, jit.Program, tlb.Key{Root: key.Root, Rights: uint16(r | asUser)}, c.handover.forms)
	e.findPartner(c, jit.Kernel, tlb.Key{Root: key.Root, Rights: uint16(closed), Kernel: topLevel}, inKernel)
	e.findPartner(c, jit.OpenAC, tlb.Key{Root: key.Root, Rights: uint16(r), Kernel: topLevel}, inKernel)
	e.findCalls(c)
}

// findPartner finds a context by its key. It must have translations of the variant that is wanted, or none.
func (e *engine) findPartner(c *CPU, partner int, key tlb.Key, v variant) {
	if i, ok := c.tlbs.Adopt(key); ok && (c.contexts[i].Jumps.Variant == int(v) || c.contexts[i].account.mapped) {
		c.handover.partners[partner] = i
		c.handover.shared.Partners[partner] = c.contexts[i].frame.Place()
	}
}

// findCalls prepares SYSCALL, for kernels that let it clear AC, and SYSRET.
func (e *engine) findCalls(c *CPU) {
	s := &c.handover.shared
	if c.efer&eferSCE == 0 {
		s.Partners[jit.Program] = 0
		return
	}
	if c.msr.fmask&flagAC != 0 {
		s.Entry = s.Partners[jit.Kernel]
	}
	s.KernelSegments = words(flatSegments(uint16(c.msr.star>>32), 0, attrLong))
	sel := uint16(c.msr.star >> 48)
	cs, ss := flatSegments(sel+16, 3, attrLong)
	ss.sel = (sel + 8) | 3
	s.ProgramSegments = words(cs, ss)
}

// changed follows translated code into the context that it has changed to.
func (e *engine) changed(c *CPU) {
	for partner, place := range c.handover.shared.Partners {
		if place == c.handover.shared.Now {
			c.ctx = c.contexts[c.tlbs.Enter(c.handover.partners[partner])]
		}
	}
}

// lendUnit gives translated code the unit, unless exceptions may interrupt.
func (e *engine) lendUnit(c *CPU) bool {
	if !c.x87.Quiet() {
		return false
	}
	c.x87.Put(&c.handover.shared.X87)
	c.handover.shared.X87Loaded = 1
	return true
}

// takeUnit takes it back.
func (e *engine) takeUnit(c *CPU) {
	if c.handover.shared.X87Loaded != 0 {
		c.x87.Get(&c.handover.shared.X87)
		c.handover.shared.X87Loaded = 0
	}
}
