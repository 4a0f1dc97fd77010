// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/internal/machine/mem"
	"tandem/internal/machine/tlb"
	"tandem/internal/machine/x86/direct"
	"tandem/internal/machine/x86/isa"
	"tandem/internal/machine/x86/jit"
)

// context is the TLB of one address space seen with one set of rights, and the data that translated code
// keeps beside it.
type context struct {
	frame jit.Frame // must be first, and directly followed by the TLB
	tlb.Context[*codePage]
	sys *System

	space   *direct.Space // or nil
	account account
	run     programRun
}

// newContext adds a context to the vCPU.
func (c *CPU) newContext() *tlb.Context[*codePage] {
	x := &context{sys: c.sys}
	x.Init(x, jumpPlace, jit.JumpWays)
	if c.sys.engine.jit != nil {
		x.prepare(c)
	}
	c.contexts = append(c.contexts, x)
	return &x.Context
}

// code returns the page of code at an address if the context's TLB has it, or nil.
func (x *context) code(va uint64) *codePage {
	if cp := x.Code(va); cp != nil && cp.live {
		return cp
	}
	return nil
}

// rights is the processor state, apart from the page tables, that decides whether an access is allowed.
type rights uint16

const (
	asUser rights = 1 << iota // CPL 3
	paging
	pae
	longMode
	largePages   // CR4.PSE
	writeProtect // CR0.WP
	noExecute    // EFER.NXE
	smep
	smap   // in force: RFLAGS.AC is clear
	bits64 // CS.L
	bits32 // CS.D

	// taskSwitched is CR0.TS, which restricts no access. FreeBSD sets and clears it at each switch of threads. Its traces
	// differ for the two states, so with one context each change would empty the jump cache.
	taskSwitched
)

// changeMode selects the context that fits the control registers and the privilege level. It must be called
// whenever one of those changes.
func (c *CPU) changeMode() {
	c.resample = true
	r := c.rights()
	c.mode = isa.Bits16
	if r&bits64 != 0 {
		c.mode = isa.Bits64
	} else if r&bits32 != 0 {
		c.mode = isa.Bits32
	}
	c.ctx = c.contexts[c.tlbs.Use(contextKey(c.root(r), r))]
}

// contextKey returns the key of the context for a root table and a set of rights.
func contextKey(root uint64, r rights) tlb.Key {
	key := tlb.Key{Rights: uint16(r), Root: root}
	switch {
	case r&longMode != 0:
		key.Kernel = topLevel
	case r&(paging|pae) == paging|pae:
		key.Kernel, key.Format = 2, tlb.PAE
	case r&paging != 0:
		key.Kernel, key.Format = 1, tlb.TwoLevels
	}
	if r&asUser != 0 {
		key.Kernel = 0
	}
	return key
}

// root is the physical address of the top page table.
func (c *CPU) root(r rights) uint64 {
	switch {
	case r&paging == 0:
		return 0
	case r&(longMode|pae) == pae:
		return c.cr3 & 0xffff_ffe0
	}
	return c.cr3 & addressMask &^ mem.PageMask
}

func (c *CPU) rights() (r rights) {
	for _, f := range [...]struct {
		on    bool
		right rights
	}{
		{c.cpl == 3, asUser}, {c.cr0&cr0PG != 0, paging}, {c.cr4&cr4PAE != 0, pae}, {c.efer&eferLMA != 0, longMode},
		{c.cr4&cr4PSE != 0, largePages}, {c.cr0&cr0WP != 0, writeProtect}, {c.efer&eferNXE != 0, noExecute},
		{c.cr4&cr4SMEP != 0, smep}, {c.cr4&cr4SMAP != 0 && c.cpl != 3 && c.flags&flagAC == 0, smap},
		{c.efer&eferLMA != 0 && c.seg[isa.CS].attr&attrLong != 0, bits64}, {c.seg[isa.CS].attr&attrBig != 0, bits32},
		{c.cr0&cr0TS != 0, taskSwitched},
	} {
		if f.on {
			r |= f.right
		}
	}
	return r
}

func jumpPlace(va uint64) int { return jit.JumpIndex(va, tlb.JumpEntries) }

// HostWritten implements mem.Watcher. No page of an x86 guest asks for this notification.
func (s *System) HostWritten(uint64, uint64) {}

var _ mem.Watcher = (*System)(nil)
