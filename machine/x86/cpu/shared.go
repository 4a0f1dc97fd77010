// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/machine/tlb"
	"tandem/machine/x86/jit"
	"tandem/machine/x86/x87"
)

// share tells translated code what stays as it is until interrupts are sampled again: whether
// one waits, the time, and the contexts that it may change to. Whatever changes those sets resample.
func (c *CPU) share() {
	s := &c.shared
	s.Pending = 0
	if _, ok := c.local.Pending(c.now()); ok || c.nmiMasked { // IRET ends that
		s.Pending = 1
	}
	from, tsc := c.tscLine()
	s.End, s.TSC = uint64(c.end-from), tsc
	c.findPartners()
}

// exceptions are those of the x87 unit that may wait.
const exceptions = x87.PE<<1 - 1

// findPartners finds the contexts of the present address space. There are none while instructions
// are looked at one by one.
func (c *CPU) findPartners() {
	s := &c.shared
	c.forms = c.variantOfPrograms()
	inKernel := c.forms & withVectors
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
	c.findPartner(jit.Program, tlb.Key{Root: key.Root, Rights: uint16(r | asUser)}, c.forms)
	c.findPartner(jit.Kernel, tlb.Key{Root: key.Root, Rights: uint16(closed), Kernel: topLevel}, inKernel)
	c.findPartner(jit.OpenAC, tlb.Key{Root: key.Root, Rights: uint16(r), Kernel: topLevel}, inKernel)
	c.findCalls()
}

// findPartner finds a context by its key. It must have translations of the variant that is wanted, or none.
func (c *CPU) findPartner(partner int, key tlb.Key, v variant) {
	if i, ok := c.tlbs.Adopt(key); ok && (c.contexts[i].Jumps.Variant == int(v) || c.contexts[i].account.mapped) {
		c.partners[partner] = i
		c.shared.Partners[partner] = c.contexts[i].frame.Place()
	}
}

// findCalls prepares SYSCALL, for kernels that let it clear AC, and SYSRET.
func (c *CPU) findCalls() {
	s := &c.shared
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
func (c *CPU) changed() {
	for partner, place := range c.shared.Partners {
		if place == c.shared.Now {
			c.ctx = c.contexts[c.tlbs.Enter(c.partners[partner])]
		}
	}
}
