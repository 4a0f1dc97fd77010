// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"unsafe"

	"tandem/machine/jit/native"
	"tandem/machine/tlb"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
	"tandem/machine/x86/jit"
	"tandem/machine/x86/x87"
)

// layout tells translated code where the arrays of a context are. Sound: they are offsets
// within one object, computed by the compiler.
var layout = jit.Layout{
	Read: fromStack(unsafe.Offsetof(context{}.Read)), Write: fromStack(unsafe.Offsetof(context{}.Write)),
	Jumps:       fromStack(unsafe.Offsetof(context{}.Jumps)),
	JumpEntries: tlb.JumpEntries,
	ReadSecond:  fromStack(unsafe.Offsetof(context{}.ReadSecond)), WriteSecond: fromStack(unsafe.Offsetof(context{}.WriteSecond)), SecondEntries: tlb.SecondEntries,
	Tables: fromStack(unsafe.Offsetof(context{}.Tables)), TableEntries: tlb.TableEntries,
	CPU:  processor,
	Host: emit.Host{SHA: native.SHA(), FastLoop: native.AMD(), X87: true},
}

// processor tells translated code where the parts of a processor are, from c.r on, which comes
// first. Sound: as above.
var processor = jit.Processor{
	Flags:  int32(unsafe.Offsetof(CPU{}.flags)),
	FSBase: 8 * (bases + isa.FS),
	GSBase: 8 * (bases + isa.GS),
	CSBase: 8 * (bases + isa.CS),
	SSBase: 8 * (bases + isa.SS),
	MSRs:   int32(unsafe.Offsetof(CPU{}.msr) + unsafe.Offsetof(msrs{}.star)),
	CPL:    int32(unsafe.Offsetof(CPU{}.cpl)),
	CR: [5]int32{int32(unsafe.Offsetof(CPU{}.cr0)), 0, int32(unsafe.Offsetof(CPU{}.cr2)), int32(unsafe.Offsetof(CPU{}.cr3)),
		int32(unsafe.Offsetof(CPU{}.cr4))},
	GDT: int32(unsafe.Offsetof(CPU{}.gdt)),

	Selectors: int32(unsafe.Offsetof(CPU{}.seg)), SelectorsApart: int32(unsafe.Sizeof(segment{})),
	Shared: int32(unsafe.Offsetof(CPU{}.handover) + unsafe.Offsetof(handover{}.shared)),
}

// wideLayout is where the registers of AVX-512 are, from c.v. Sound: as above.
const wideLayout = int32(unsafe.Offsetof(CPU{}.wide) - unsafe.Offsetof(CPU{}.v))

func fromStack(off uintptr) int32 { return int32(off-unsafe.Offsetof(context{}.frame)) - jit.StackAt }

// prepare gives a context what translated code finds there. Sound: the addresses are of c,
// which alone has the context, and Go doesn't move what is on its heap.
func (x *context) prepare(c *CPU) {
	x.frame.Regs, x.frame.Vectors = uint64(uintptr(unsafe.Pointer(&c.r))), uint64(uintptr(unsafe.Pointer(&c.v)))
	x.frame.Host = 0x1f80
	x.frame.SetMasks()
	x.frame.SetPages(tlb.ReadEntries, tlb.WriteEntries)
	x.frame.Ran = true
	x.forgetReturns()
}

// runCode runs translated code in the present context. Sound: it writes to the registers of c,
// the frame, and guest RAM at addresses of TLB entries; it stores no pointer.
func (e *engine) runCode(c *CPU, code uintptr) (left uint64) {
	if c.variantOfPrograms() != c.handover.forms { // the kernel has taken vector instructions away or given them back, or another program's MXCSR
		e.findPartners(c)
	}
	control := uint64(c.x87.Control())
	if c.handover.shared.Now = 0; c.handover.shared.X87Loaded == 0 {
		c.handover.shared.Control, c.handover.shared.Exceptions = control, uint64(c.x87.Status()&exceptions)
	}
	left = native.EnterCopied(code, c.ctx.frame.Stack(), c.left)
	if c.handover.shared.Control != control {
		c.x87.SetControl(x87.Control(c.handover.shared.Control))
	}
	if c.handover.shared.Now != 0 {
		e.changed(c)
	}
	return left
}

// words are two segment registers as translated code copies them. Sound: sizes are equal.
func words(cs, ss segment) [3]uint64 {
	both := [2]segment{cs, ss}
	return *(*[3]uint64)(unsafe.Pointer(&both))
}
