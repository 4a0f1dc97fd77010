// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// Instructions that change what memory may be accessed change the context: other TLBs, and another
// Frame. Each of them ends its trace, and translated code goes on with the Frame of a partner, the
// same address space seen with other rights, if Go has named it in Shared.Partners.

// Partners are the contexts of an address space.
const (
	Program = iota // what programs see
	Kernel         // what a kernel sees while RFLAGS.AC is clear
	OpenAC         // and while it is set, which lets it into a program's memory (SMAP)
	NumPartners
)

// switches reports whether an instruction changes the context.
func switches(op isa.Op) bool {
	return op == isa.SYSCALL || op == isa.SYSRET || op == isa.IRET || op == isa.CLAC || op == isa.STAC
}

// knownFlags are those of RFLAGS that there are, but for the arithmetic ones; bit 1 is always set.
const (
	knownFlags = flagTF | flagIF | flagDF | flagIOPL | flagNT | flagRF | flagAC | flagID
	fixedFlag  = 2
)

// partner puts the Frame of a context into t2, and leaves where there is none. t1 is the processor.
func (t *translator) partner(at int32) {
	t.Load(amd64.S64, t2, t.processor(t1, t.layout.CPU.Shared+at))
	t.Test(amd64.S64, t2, t2)
	t.toInterpreter(amd64.E)
}

// access is CLAC and STAC.
func (t *translator) accessControl(in *isa.Inst) {
	t.save()
	t.begin()
	if in.Op == isa.STAC {
		t.partner(partnersAt + 8*OpenAC)
		t.MI(amd64.OR, amd64.S32, amd64.At(t1, t.layout.CPU.Flags), flagAC)
	} else {
		t.partner(partnersAt + 8*Kernel)
		t.MI(amd64.AND, amd64.S32, amd64.At(t1, t.layout.CPU.Flags), ^flagAC)
	}
	t.callThunk(t.thunks.change)
	t.goTo(next(in))
}

// syscall enters the kernel. Go names a partner for it only if it is as 64-bit kernels have it.
func (t *translator) syscall(in *isa.Inst) {
	cpu := &t.layout.CPU
	t.save()
	t.begin()
	t.partner(entryAt)
	t.LoadZX(amd64.S8, t0, at(flagsAt)) // OF
	t.ShiftI(amd64.SHL, amd64.S32, t0, 11)
	t.LoadZX(amd64.S8, amd64.RCX, at(flagsAt+1))
	t.RR(amd64.OR, amd64.S32, t0, amd64.RCX)
	t.RM(amd64.OR, amd64.S64, t0, amd64.At(t1, cpu.Flags))
	t.Store(amd64.S64, home(homes[isa.R11]), t0)
	t.Load(amd64.S64, amd64.RCX, amd64.At(t1, cpu.MSRs+8*fmask))
	t.Unary(amd64.NOT, amd64.S64, amd64.RCX)
	t.RR(amd64.AND, amd64.S64, t0, amd64.RCX)
	t.setFlags(amd64.RCX)
	t.fromPage(int32(next(in)))
	t.Mov(amd64.S64, amd64.RCX, t0)
	t.segments(kernelSegmentsAt, 0)
	t.callThunk(t.thunks.change)
	t.Load(amd64.S64, t0, t.processor(t0, cpu.MSRs+8*lstar))
	t.arrive()
}

// sysret goes back to the program.
func (t *translator) sysret(*isa.Inst) {
	cpu := &t.layout.CPU
	t.save()
	t.begin()
	t.partner(partnersAt + 8*Program)
	t.MI(amd64.CMP, amd64.S64, amd64.At(t1, cpu.Shared+emit.PendingAt), 0)
	t.toInterpreter(amd64.NE)
	t.Load(amd64.S64, t0, home(homes[isa.R11]))
	t.TestI(amd64.S32, t0, flagTF)
	t.toInterpreter(amd64.NE)
	t.setFlags(t2)
	t.segments(programSegmentsAt, 3)
	t.Load(amd64.S64, t2, amd64.At(t1, cpu.Shared+partnersAt+8*Program))
	t.callThunk(t.thunks.change)
	t.Mov(amd64.S64, t0, amd64.RCX)
	t.arrive()
}

// What the GDT of 64-bit kernels says of their programs' code and data, and what the processor keeps of
// that (SDM vol. 3, 3.4.5).
const (
	kernelCode  = 0x00af_9b00_0000_ffff
	programCode = 0x00af_fb00_0000_ffff
	programData = 0x00cf_f300_0000_ffff
	attributes  = 0x00f0_ff00
	present     = 1 << 15
)

// What IRET finds on the stack.
const rip, cs, rflags, rsp, ss, iretFrame = 0, 8, 16, 24, 32, 40

// iret goes back to a program. The interpreter has what is not as usual.
func (t *translator) iret(*isa.Inst) {
	cpu := &t.layout.CPU
	t.save()
	t.begin()
	t.Mov(amd64.S64, t0, guestRSP)
	t.page(iretFrame, access{size: iretFrame})
	t.Store(amd64.S64, at(spillAt), t0)
	t.TestMI(amd64.S32, amd64.At(t0, cs), 3)
	t.asideIf(amd64.E, (*translator).iretWithin)
	t.isSegment(cs, programCode, 3)
	t.isSegment(ss, programData, 3)
	t.Load(amd64.S32, t0, t.processor(t1, cpu.Selectors+4))
	for _, n := range [...]int32{isa.DS, isa.FS, isa.GS} { // those of a kernel would have to go
		t.RM(amd64.OR, amd64.S32, t0, amd64.At(t1, cpu.Selectors+4+n*cpu.SelectorsApart))
	}
	t.TestI(amd64.S32, t0, present)
	t.toInterpreter(amd64.NE)
	t.quietly(flagTF | flagNT)
	t.partner(partnersAt + 8*Program)
	t.Load(amd64.S64, t0, at(spillAt))
	t.Load(amd64.S64, t2, amd64.At(t0, rip))
	t.ShiftI(amd64.SHR, amd64.S64, t2, 47)
	t.toInterpreter(amd64.NE)

	t.loadSegment(isa.CS, cs, programCode)
	t.loadSegment(isa.SS, ss, programData)
	t.privilege(3)
	t.unstack()
	t.Load(amd64.S64, t2, t.processor(t1, cpu.Shared+partnersAt+8*Program))
	t.callThunk(t.thunks.change)
	t.Load(amd64.S64, t0, at(pageAt))
	t.arrive()
}

// iretWithin is out of line: IRET to where it comes from, by which a kernel that has changed its code has
// the processor fetch it anew, tens of thousands of times while it boots. Its SS is null and stays so.
func (t *translator) iretWithin(*aside) {
	cpu := &t.layout.CPU
	t.isSegment(cs, kernelCode, 0)
	stack := cpu.Selectors + isa.SS*cpu.SelectorsApart
	t.Load(amd64.S64, t0, at(spillAt))
	t.Load(amd64.S32, t2, t.processor(t1, stack+8))
	t.RM(amd64.OR, amd64.S64, t2, amd64.At(t1, stack))
	t.RM(amd64.OR, amd64.S64, t2, amd64.At(t0, ss))
	t.toInterpreter(amd64.NE)
	t.quietly(flagTF | flagNT | flagAC)
	t.Load(amd64.S64, t0, at(spillAt))
	t.Load(amd64.S64, t2, amd64.At(t0, rip))
	t.ShiftI(amd64.SAR, amd64.S64, t2, 47)
	t.RI(amd64.CMP, amd64.S64, t2, -1)
	t.toInterpreter(amd64.NE)

	t.loadSegment(isa.CS, cs, kernelCode)
	t.privilege(0)
	t.unstack()
	t.arrive()
}

// quietly leaves unless IRET may be done without looking for interrupts or a task, and loads none of some
// flags. t1 is the processor; it takes t0 and t2.
func (t *translator) quietly(rare int32) {
	cpu := &t.layout.CPU
	t.TestMI(amd64.S32, amd64.At(t1, cpu.Flags), flagNT|flagRF)
	t.toInterpreter(amd64.NE)
	t.MI(amd64.CMP, amd64.S64, amd64.At(t1, cpu.Shared+emit.PendingAt), 0)
	t.toInterpreter(amd64.NE)
	t.Load(amd64.S64, t0, at(spillAt))
	t.Load(amd64.S64, t2, amd64.At(t0, rflags))
	t.TestI(amd64.S32, t2, rare)
	t.toInterpreter(amd64.NE)
}

// unstack loads RFLAGS, RSP and RIP, which is in t0 and Page then, from the words at t0. t1 is the processor;
// it takes that and t2.
func (t *translator) unstack() {
	t.Load(amd64.S64, t2, amd64.At(t0, rflags))
	t.RI(amd64.AND, amd64.S32, t2, knownFlags&^flagRF)
	t.RI(amd64.OR, amd64.S32, t2, fixedFlag)
	t.Store(amd64.S64, amd64.At(t1, t.layout.CPU.Flags), t2)
	t.Load(amd64.S64, t2, amd64.At(t0, rflags))
	t.packFlags(t2, t1)
	t.Load(amd64.S64, guestRSP, amd64.At(t0, rsp))
	t.Load(amd64.S64, t0, amd64.At(t0, rip))
	t.Store(amd64.S64, at(pageAt), t0)
}

// isSegment leaves unless the selector at an offset of the words that spill points to is of a privilege and
// names what is usual in the GDT.
func (t *translator) isSegment(off int32, usual uint64, privilege int32) {
	t.Load(amd64.S64, t0, at(spillAt))
	t.LoadZX(amd64.S16, t0, amd64.At(t0, off))
	t.Mov(amd64.S32, t1, t0)
	t.RI(amd64.AND, amd64.S32, t1, 7)
	t.RI(amd64.CMP, amd64.S32, t1, privilege) // and in the GDT
	t.toInterpreter(amd64.NE)
	t.RI(amd64.SUB, amd64.S32, t0, privilege)
	t.descriptor()
	t.Load(amd64.S64, t0, amd64.At(t0, 0))
	t.MovImm(t1, usual)
	t.RR(amd64.CMP, amd64.S64, t0, t1)
	t.toInterpreter(amd64.NE)
}

// descriptor finds the one at the offset t0 of the GDT: the host's address is in t0 then.
func (t *translator) descriptor() {
	gdt := t.processor(t1, t.layout.CPU.GDT)
	t.TestMI(amd64.S32, amd64.At(t1, t.layout.CPU.Flags), flagAC) // SMAP is not in force for us, and is for descriptors
	t.toInterpreter(amd64.NE)
	t.LoadZX(amd64.S16, t2, amd64.At(t1, t.layout.CPU.GDT+8))
	t.RI(amd64.SUB, amd64.S32, t2, 7)
	t.RR(amd64.CMP, amd64.S32, t0, t2)
	t.toInterpreter(amd64.G)
	t.RM(amd64.ADD, amd64.S64, t0, gdt)
	t.page(8, access{size: 8})
}

// loadSegment loads CS or SS with a selector of the words at t0. t1 is the processor; it takes t2.
func (t *translator) loadSegment(n, off int32, usual uint64) {
	to := t.layout.CPU.Selectors + n*t.layout.CPU.SelectorsApart
	t.LoadZX(amd64.S16, t2, amd64.At(t0, off))
	t.Store(amd64.S16, amd64.At(t1, to), t2)
	t.StoreImm(amd64.S32, amd64.At(t1, to+4), int32(usual>>32&attributes))
	t.StoreImm(amd64.S32, amd64.At(t1, to+8), -1) // the limit
}

// setFlags makes t0 RFLAGS. t1 is the processor; it takes t0 and a further register.
func (t *translator) setFlags(temp amd64.Reg) {
	t.Mov(amd64.S64, temp, t0)
	t.RI(amd64.AND, amd64.S32, temp, knownFlags)
	t.RI(amd64.OR, amd64.S32, temp, fixedFlag)
	t.Store(amd64.S64, amd64.At(t1, t.layout.CPU.Flags), temp)
	t.packFlags(t0, temp)
}

// packFlags puts the arithmetic flags of RFLAGS, in r, into the Frame.
func (t *translator) packFlags(r, temp amd64.Reg) {
	t.Mov(amd64.S32, temp, r)
	t.ShiftI(amd64.SHR, amd64.S32, temp, 11)
	t.RI(amd64.AND, amd64.S32, temp, 1)
	t.RI(amd64.AND, amd64.S32, r, isa.Arithmetic&0xff)
	t.ShiftI(amd64.SHL, amd64.S32, r, 8)
	t.RR(amd64.OR, amd64.S32, r, temp)
	t.Store(amd64.S16, at(flagsAt), r)
	t.flags = flags{saved: true}
}

// segments loads CS and SS with what Go has prepared. t1 is the processor; it takes t0.
func (t *translator) segments(prepared int32, privilege int32) {
	cpu := &t.layout.CPU
	for i := int32(0); i < 24; i += 8 {
		t.Load(amd64.S64, t0, amd64.At(t1, cpu.Shared+prepared+i))
		t.Store(amd64.S64, amd64.At(t1, cpu.Selectors+isa.CS*cpu.SelectorsApart+i), t0)
	}
	t.privilege(privilege)
}

// privilege is for 64-bit code: CS and SS have no bases. t1 is the processor.
func (t *translator) privilege(level int32) {
	cpu := &t.layout.CPU
	t.StoreImm(amd64.S64, amd64.At(t1, cpu.CSBase), 0)
	t.StoreImm(amd64.S64, amd64.At(t1, cpu.SSBase), 0)
	t.StoreImm(amd64.S8, amd64.At(t1, cpu.CPL), level)
}

// arrive goes on at the address in t0, after the instruction at hand: in the new context. Until that
// knows the address, Page is all of it.
func (t *translator) arrive() {
	t.Store(amd64.S64, at(pageAt), t0)
	t.again()
	t.Load(amd64.S64, t0, at(pageAt))
	t.look(Site{Reason: core.AtOffset, Left: uint8(t.left(1))})
	t.jumpThere()
}

// writeChange writes the thunk that goes on with the Frame in t2, which is told to Go. It takes t0
// and t1.
func (t *translator) writeChange(shared int32) {
	t.Pop(t1) // the return address
	for off := int32(homeAt); off <= gsAt; off += 8 {
		t.Load(amd64.S64, t0, at(off))
		t.Store(amd64.S64, amd64.At(t2, off), t0)
	}
	t.Load(amd64.S32, t0, at(openAt))
	t.Store(amd64.S32, amd64.At(t2, openAt), t0)
	t.Load(amd64.S64, t0, at(nativeAt))
	t.Store(amd64.S64, amd64.At(t2, nativeAt), t0)
	t.StoreImm(amd64.S8, amd64.At(t2, ranAt), 1)
	t.Load(amd64.S64, t0, at(regsAt))
	t.Store(amd64.S64, amd64.At(t0, shared+nowAt), t2)
	t.Mov(amd64.S64, frame, t2)
	t.JmpR(t1)
}
