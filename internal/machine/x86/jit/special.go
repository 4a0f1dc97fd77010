// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/internal/machine/core"
	"tandem/internal/machine/jit/amd64"
	"tandem/internal/machine/x86/emit"
	"tandem/internal/machine/x86/isa"
	"tandem/internal/machine/x86/x87"
)

// Processor has the offsets of a vCPU's fields from its general registers.
type Processor struct {
	Flags                     int32 // RFLAGS, with the arithmetic flags 0
	CSBase, SSBase            int32
	FSBase, GSBase            int32
	MSRs                      int32 // starting with STAR
	CPL                       int32
	CR                        [5]int32 // CR0 to CR4
	GDT                       int32    // the base, followed by the limit
	Selectors, SelectorStride int32    // the first segment register, and the distance to the next
	X87                       int32    // the x87.Unit
	Shared                    int32
}

// The order of the MSRs at Processor.MSRs.
const (
	star = iota
	lstar
	cstar
	fmask
	kernelGS
	tscAux
)

// Bits of RFLAGS and CR4 (SDM vol. 3, 2.3 and 2.5).
const (
	flagTF      = 1 << 8
	flagIF      = 1 << 9
	flagDF      = 1 << 10
	flagIOPL    = 3 << 12
	flagNT      = 1 << 14
	flagRF      = 1 << 16
	flagAC      = 1 << 18
	flagID      = 1 << 21
	cr4TSD      = 1 << 2
	cr4FSGSBASE = 1 << 16
)

// special describes an instruction that needs more than general registers, or accesses memory in its own way.
type special struct {
	write  writer
	needs  privilege
	subset subset
}

type privilege uint8

const (
	anyone    privilege = iota
	kernel              // it faults in user mode
	vectorsOn           // any mode, if floating point is enabled
)

// subset says which forms of an operation are translated.
type subset uint8

const (
	allForms      subset = iota
	words                // those whose operands have the size of an address
	fromSegment          // those that read a segment register
	bitString            // those whose bit may lie anywhere in memory; the other forms are not special
	ofX87                // those that the host's FPU computes as the interpreter does
	ofControl            // those that read CR0 to CR4, or access CR8
	ofVectors            // see gather.go
	ofEnvironment        // those that load or store the 28-byte x87 environment
	withinPage           // those that jump within their page, with the usual sizes
	in32BitCode          // those in 32-bit code, where it does not matter what a host does to the upper halves of registers
	ofState              // see xsave.go
)

// specials has the special instructions that are translated.
var specials = [isa.NumOps]special{
	isa.CLI: {write: (*translator).cli, needs: kernel}, isa.STI: {write: (*translator).sti, needs: kernel},
	isa.CLD: {write: (*translator).direction}, isa.STD: {write: (*translator).direction},
	isa.PUSHF: {(*translator).pushf, anyone, words}, isa.POPF: {(*translator).popf, anyone, words},
	isa.SWAPGS: {write: (*translator).swapgs, needs: kernel}, isa.INVLPG: {write: (*translator).nothing, needs: kernel},
	isa.RDFSBASE: {write: (*translator).readBase}, isa.RDGSBASE: {write: (*translator).readBase},
	isa.WRFSBASE: {write: (*translator).writeBase}, isa.WRGSBASE: {write: (*translator).writeBase},
	isa.MOVSEG: {(*translator).readSelector, anyone, fromSegment}, isa.VERW: {write: (*translator).verw, needs: kernel},
	isa.RDTSC: {write: (*translator).rdtsc}, isa.RDTSCP: {write: (*translator).rdtsc},
	isa.FLDCW: {write: (*translator).loadControl, needs: vectorsOn}, isa.FNSTCW: {write: (*translator).storeControl, needs: vectorsOn},
	isa.LDMXCSR: {write: (*translator).loadMXCSR, needs: vectorsOn}, isa.STMXCSR: {write: (*translator).storeMXCSR, needs: vectorsOn},
	isa.SYSCALL: {write: (*translator).syscall}, isa.SYSRET: {(*translator).sysret, kernel, words},
	isa.CLAC: {write: (*translator).accessControl, needs: kernel}, isa.STAC: {write: (*translator).accessControl, needs: kernel},
	isa.MOVCR: {(*translator).controlRegister, kernel, ofControl}, isa.IRET: {(*translator).iret, kernel, words},
	isa.XSAVE: {(*translator).xsave, kernel, ofState}, isa.XRSTOR: {(*translator).xrstor, kernel, ofState},
	isa.XSAVEOPT:  {(*translator).xsave, kernel, ofState},
	isa.LOOP:      {(*translator).loop, anyone, withinPage},
	isa.WRMSR:     {write: (*translator).writeMSR, needs: kernel},
	isa.PUSHSEG:   {(*translator).pushSelector, anyone, words},
	isa.CMPXCHG8B: {(*translator).cmpxchgPair, anyone, in32BitCode}, isa.CMPXCHG16B: {write: (*translator).cmpxchgPair},
	isa.BT: {(*translator).bitString, anyone, bitString}, isa.BTS: {(*translator).bitString, anyone, bitString},
	isa.BTR: {(*translator).bitString, anyone, bitString}, isa.BTC: {(*translator).bitString, anyone, bitString},
}

// specialOf returns an instruction's entry in specials, or nil if it is an ordinary instruction.
func specialOf(in *isa.Inst) *special {
	s := &specials[in.Op]
	if s.write == nil || s.subset == bitString && (in.Flags&isa.Mem == 0 || in.Args[1] == isa.Ib) {
		return nil
	}
	return s
}

// onlyComputes reports whether a special instruction changes no system state, and so may be part of an
// optimized loop.
func (s *special) onlyComputes() bool {
	return s.subset == ofX87 || s.subset == ofVectors
}

// canTranslate reports whether this form of a special instruction is translated in the current mode.
func (s *special) canTranslate(t *translator, in *isa.Inst) bool {
	memory := in.Flags&isa.Mem != 0
	switch {
	case s.needs == kernel && t.user, s.needs == vectorsOn && !t.vectors, memory && in.ModRM == 0:
		return false
	case s.subset == words:
		return int32(in.Size) == t.word
	case s.subset == fromSegment:
		return in.Args[1] == isa.Sw && in.Reg <= isa.GS
	case s.subset == ofControl:
		return in.Reg == 8 || in.Args[1] == isa.Cn && in.Reg <= 4 && in.Reg != 1
	case s.subset == bitString:
		return in.Size >= 4 && (in.Addr == 8 || t.word == shortWord)
	case s.subset == withinPage:
		_, near := target(in)
		return near && in.Size != 2 && int32(in.Addr) == t.word
	case s.subset == in32BitCode:
		return t.word == shortWord
	case s.subset == ofState:
		return t.vectors && t.AVX512At == 0 && (in.Op != isa.XSAVEOPT || !t.layout.NoXSAVEOPT)
	case s.subset == ofVectors:
		return emit.CanGather(in)
	case s.subset == ofEnvironment:
		return t.X87 && x87.Size(in) == environmentSize
	case s.subset == ofX87:
		return t.Supports(in, t.code[in.Off:])
	}
	return true
}

// cpuField loads the vCPU's address into r, and returns the operand for the field at an offset.
func (t *translator) cpuField(r amd64.Reg, place int32) amd64.Mem {
	t.Load(amd64.S64, r, at(regsAt))
	return amd64.At(r, place)
}

// interpretIf exits to the interpreter on a condition. The current instruction must not have changed anything
// yet.
func (t *translator) interpretIf(c amd64.Cond) { t.exitIf(c, Exit{Reason: core.Interpret}) }

// beginRestartable starts an instruction that clobbers t0 and the host's flags, and that restarts here after
// a TLB miss.
func (t *translator) beginRestartable() {
	t.clobberFlags()
	t.setResumePoint()
}

func (t *translator) nothing(*isa.Inst) {}

func (t *translator) cli(*isa.Inst) {
	t.clobberFlags()
	t.MI(amd64.AND, amd64.S32, t.cpuField(t1, t.layout.CPU.Flags), ^flagIF)
}

// sti translates STI, unless it is the last instruction of its trace. No interrupt may be taken until the
// next instruction is done, and that holds within a trace because interrupts are not sampled there.
func (t *translator) sti(*isa.Inst) {
	t.beginRestartable()
	if t.stepsAfter(1) == 0 {
		t.exitNow(t.exitBefore(Exit{Reason: core.Interpret}))
		return
	}
	t.MI(amd64.CMP, amd64.S64, t.cpuField(t1, t.layout.CPU.Shared+emit.PendingAt), 0)
	t.interpretIf(amd64.NE)
	t.MI(amd64.OR, amd64.S32, amd64.At(t1, t.layout.CPU.Flags), flagIF)
}

// direction translates CLD and STD.
func (t *translator) direction(in *isa.Inst) {
	t.clobberFlags()
	flags := t.cpuField(t1, t.layout.CPU.Flags)
	if in.Op == isa.CLD {
		t.MI(amd64.AND, amd64.S32, flags, ^flagDF)
	} else {
		t.MI(amd64.OR, amd64.S32, flags, flagDF)
	}
}

func (t *translator) pushf(*isa.Inst) {
	t.saveFlags()
	t.beginRestartable()
	top := t.windowOperand(isa.RSP, -t.word, access{size: uint8(t.word), store: true})
	t.LoadZX(amd64.S8, t1, at(flagsAt)) // OF
	t.ShiftI(amd64.SHL, amd64.S32, t1, 11)
	t.LoadZX(amd64.S8, t2, at(flagsAt+1))
	t.RR(amd64.OR, amd64.S32, t1, t2)
	t.RM(amd64.OR, amd64.S64, t1, t.cpuField(t2, t.layout.CPU.Flags))
	t.RI(amd64.AND, amd64.S64, t1, ^flagRF)
	t.Store(sizes[t.word], top, t1)
	t.Lea(sizes[t.word], guestRSP, amd64.At(guestRSP, -t.word))
}

// popf translates POPF. It exits to the interpreter if more than the arithmetic flags, IF and DF would
// change.
func (t *translator) popf(*isa.Inst) {
	t.beginRestartable()
	t.Load(sizes[t.word], t1, t.windowOperand(isa.RSP, 0, access{size: uint8(t.word)}))
	t.inT0 = t0Content{}
	rare, may := int32(flagTF|flagNT|flagAC|flagID|flagIOPL), int32(flagDF|flagIF)
	if t.user { // user code cannot change IOPL, and can change IF only if IOPL allows it
		rare, may = flagTF|flagNT|flagAC|flagID|flagIF, flagDF
	}
	now := t.cpuField(t0, t.layout.CPU.Flags)
	t.Load(amd64.S64, t2, now)
	t.RR(amd64.XOR, amd64.S64, t2, t1)
	t.TestI(amd64.S32, t2, rare)
	t.interpretIf(amd64.NE)
	if !t.user {
		disabled := t.NewLabel()
		t.TestI(amd64.S32, t1, flagIF)
		t.Jcc(amd64.E, disabled)
		t.MI(amd64.CMP, amd64.S64, amd64.At(t0, t.layout.CPU.Shared+emit.PendingAt), 0)
		t.interpretIf(amd64.NE)
		t.Bind(disabled)
	}
	t.RI(amd64.AND, amd64.S32, t2, may)
	t.RM(amd64.XOR, amd64.S32, t2, now)
	t.Store(amd64.S32, now, t2)
	t.Lea(sizes[t.word], guestRSP, amd64.At(guestRSP, t.word))
	t.packFlags(t1, t2)
}

func (t *translator) swapgs(*isa.Inst) {
	cpu := &t.layout.CPU
	t.inT0 = t0Content{}
	other := t.cpuField(t0, cpu.MSRs+8*kernelGS)
	t.Load(amd64.S64, t1, other)
	t.Load(amd64.S64, t2, at(gsAt))
	t.Store(amd64.S64, other, t2)
	t.Store(amd64.S64, at(gsAt), t1)
	t.Store(amd64.S64, amd64.At(t0, cpu.GSBase), t1)
}

// baseOf returns the offsets, in the Frame and in the vCPU, of the FS or GS base that an instruction reads or
// writes.
func (t *translator) baseOf(in *isa.Inst) (frame, cpu int32) {
	if in.Op == isa.RDFSBASE || in.Op == isa.WRFSBASE {
		return fsAt, t.layout.CPU.FSBase
	}
	return gsAt, t.layout.CPU.GSBase
}

// exitUnlessFSGSBASE exits to the interpreter unless CR4 enables these instructions.
func (t *translator) exitUnlessFSGSBASE() {
	t.beginRestartable()
	t.TestMI(amd64.S32, t.cpuField(t1, t.layout.CPU.CR[4]), cr4FSGSBASE)
	t.interpretIf(amd64.E)
}

func (t *translator) readBase(in *isa.Inst) {
	t.exitUnlessFSGSBASE()
	frame, _ := t.baseOf(in)
	t.Load(amd64.S64, t0, at(frame))
	t.setRegister(in.RM, sizeOf(in), t0)
}

// writeBase translates WRFSBASE and WRGSBASE. It leaves a non-canonical address to the interpreter.
func (t *translator) writeBase(in *isa.Inst) {
	t.exitUnlessFSGSBASE()
	t.Mov(sizeOf(in), t0, t.readRegister(in.RM, t0))
	t.Mov(amd64.S64, t2, t0)
	t.ShiftI(amd64.SHL, amd64.S64, t2, 16)
	t.ShiftI(amd64.SAR, amd64.S64, t2, 16)
	t.RR(amd64.CMP, amd64.S64, t2, t0)
	t.interpretIf(amd64.NE)
	frame, cpu := t.baseOf(in)
	t.Store(amd64.S64, at(frame), t0)
	t.Store(amd64.S64, amd64.At(t1, cpu), t0)
}

// sizeOf returns the size of an operand that has 4 or 8 bytes.
func sizeOf(in *isa.Inst) amd64.Size {
	if in.Size == 4 {
		return amd64.S32
	}
	return amd64.S64
}

// readSelector translates MOV from a segment register.
func (t *translator) readSelector(in *isa.Inst) {
	memory := in.Flags&isa.Mem != 0
	var to amd64.Mem
	if memory {
		to = t.operand(in, access{size: 2, store: true})
	}
	t.LoadZX(amd64.S16, t1, t.cpuField(t1, t.layout.CPU.Selectors+int32(in.Reg)*t.layout.CPU.SelectorStride))
	switch r := registerMap[in.RM]; {
	case memory:
		t.Store(amd64.S16, to, t1)
	case in.Size > 2:
		t.setRegister(in.RM, amd64.S64, t1)
	case r&spilledBit != 0:
		t.Store(amd64.S16, spillSlot(r), t1)
	default:
		t.Mov(amd64.S16, r, t1)
	}
}

// controlRegister translates MOV from a control register, and MOV to CR8.
func (t *translator) controlRegister(in *isa.Inst) {
	if in.Args[1] != isa.Cn {
		t.writePriority(in)
		return
	}
	field := t.layout.CPU.Shared + priorityAt
	if in.Reg != 8 {
		field = t.layout.CPU.CR[in.Reg]
	}
	t.Load(amd64.S64, t1, t.cpuField(t1, field))
	t.setRegister(in.RM, amd64.S64, t1)
}

// verw translates VERW for a segment of the GDT. Kernels execute it for its side effect, which clears
// processor buffers that might leak.
func (t *translator) verw(in *isa.Inst) {
	const data, write, exec = 1 << 12, 1 << 9, 1 << 11 // bits of a descriptor's upper half
	t.saveFlags()
	t.beginRestartable()
	begun := t.resume
	if in.Flags&isa.Mem != 0 {
		t.LoadZX(amd64.S16, t0, t.operand(in, access{size: 2}))
	} else {
		t.MovZX(amd64.S16, t0, t.readRegister(in.RM, t0))
	}
	t.inT0, t.resume = t0Content{}, begun
	t.TestI(amd64.S32, t0, 7) // another privilege level, or the LDT
	t.interpretIf(amd64.NE)
	t.Test(amd64.S32, t0, t0)
	t.interpretIf(amd64.E)
	t.descriptor()
	t.Load(amd64.S32, t1, amd64.At(t0, 4))
	t.RI(amd64.AND, amd64.S32, t1, data|write|exec)
	t.RI(amd64.CMP, amd64.S32, t1, data|write)
	t.MovImmKeep(t1, 0)
	t.Set(amd64.E, t1)
	t.ShiftI(amd64.SHL, amd64.S32, t1, 14)
	t.LoadZX(amd64.S16, t2, at(flagsAt))
	t.RI(amd64.AND, amd64.S32, t2, int32(packedMask(isa.Arithmetic&^isa.ZF)))
	t.RR(amd64.OR, amd64.S32, t2, t1)
	t.Store(amd64.S16, at(flagsAt), t2)
}

func (t *translator) rdtsc(in *isa.Inst) {
	cpu := &t.layout.CPU
	t.beginRestartable()
	t.cpuField(t1, 0)
	if t.user {
		t.TestMI(amd64.S32, amd64.At(t1, cpu.CR[4]), cr4TSD)
		t.interpretIf(amd64.NE)
	}
	t.Load(amd64.S64, amd64.RAX, amd64.At(t1, cpu.Shared+emit.EndAt))
	t.RR(amd64.SUB, amd64.S64, amd64.RAX, steps)
	t.RI(amd64.SUB, amd64.S64, amd64.RAX, int32(t.stepsAfter(0)))
	t.ReadTSC(amd64.At(t1, cpu.Shared))
	if in.Op == isa.RDTSCP {
		t.Load(amd64.S32, amd64.RCX, amd64.At(t1, cpu.MSRs+8*tscAux))
	}
}

// allOnes and fixedOnes are the control words that the x87 FPU makes of 0xffff and of 0.
var allOnes, fixedOnes = func() (a, f int32) {
	var u x87.Unit
	u.SetControl(0xffff)
	a = int32(u.Control())
	u.SetControl(0)
	return a, int32(u.Control())
}()

// loadControl translates FLDCW. Except in code that expects it, it exits to the interpreter if an exception is
// or would be unmasked. The host's FPU gets the word too, because it may hold the guest's state.
func (t *translator) loadControl(in *isa.Inst) {
	if t.user && t.trapping {
		t.loadAnyControl(in)
		return
	}
	cpu := &t.layout.CPU
	t.beginRestartable()
	from := t.operand(in, access{size: 2})
	t.exitUnlessControlMasks(allX87Masked)
	t.setControl(from)
	t.FPUDisp32(amd64.FLDCW, t1, cpu.Shared+emit.ControlAt)
}

// setControl makes a word in memory the guest's x87 control word, or exits if the word unmasks an exception.
// It leaves the vCPU's address in t1 and clobbers t2.
func (t *translator) setControl(from amd64.Mem) {
	t.LoadZX(amd64.S16, t2, from)
	t.RI(amd64.AND, amd64.S32, t2, allOnes)
	t.RI(amd64.OR, amd64.S32, t2, fixedOnes)
	t.Unary(amd64.NOT, amd64.S32, t2)
	t.TestI(amd64.S32, t2, allX87Masked)
	t.interpretIf(amd64.NE)
	t.Unary(amd64.NOT, amd64.S32, t2)
	t.Store(amd64.S64, t.cpuField(t1, t.layout.CPU.Shared+emit.ControlAt), t2)
}

func (t *translator) storeControl(in *isa.Inst) {
	to := t.operand(in, access{size: 2, store: true})
	t.Load(amd64.S64, t1, t.cpuField(t1, t.layout.CPU.Shared+emit.ControlAt))
	t.Store(amd64.S16, to, t1)
}

// loadMXCSR translates LDMXCSR. It exits to the interpreter if the value would fault or unmask an exception,
// because translated code runs with all exceptions masked.
func (t *translator) loadMXCSR(in *isa.Inst) {
	if t.user && t.trapping {
		t.loadAnyMXCSR(in)
		return
	}
	t.beginRestartable()
	t.exitIfUnmasked()
	from := t.operand(in, access{size: 4})
	t.Load(amd64.S32, t1, from)
	t.RI(amd64.AND, amd64.S32, t1, maskedMXCSR|^knownMXCSR)
	t.RI(amd64.CMP, amd64.S32, t1, maskedMXCSR)
	t.interpretIf(amd64.NE)
	t.LdMXCSR(from)
}

// cmpxchgPair supplies the operand size, which the decoder leaves 0 for CMPXCHG8B and CMPXCHG16B.
func (t *translator) cmpxchgPair(in *isa.Inst) {
	wide := *in
	if wide.Width = 8; in.Op == isa.CMPXCHG16B {
		wide.Width = 16
	}
	t.copyPlain(&wide)
}

// bitString translates BT, BTS, BTR and BTC on memory with a signed bit number in a register.
func (t *translator) bitString(in *isa.Inst) {
	size, shift := sizeOf(in), uint8(5)
	if in.Size == 8 {
		shift = 6
	}
	t.beginRestartable()
	t.linearAddress(in)
	if t.word == shortWord { // the bit number could bring an address that wraps around back to one in the TLB
		t.Lea(amd64.S64, t1, amd64.At(t0, shortWord-1))
		t.RR(amd64.OR, amd64.S64, t1, t0)
		t.ShiftI(amd64.SHR, amd64.S64, t1, 32)
		t.interpretIf(amd64.NE)
	}
	if r := t.readRegister(in.Reg, t1); in.Size == 8 {
		t.Mov(amd64.S64, t1, r)
	} else {
		t.MovSX(amd64.S32, amd64.S64, t1, r)
	}
	t.ShiftI(amd64.SAR, amd64.S64, t1, shift)
	t.Lea(amd64.S64, t0, amd64.Mem{Base: t0, Index: t1, Scale: in.Size})
	t.lookupPage(int32(in.Size), access{size: in.Size, store: in.Op != isa.BT, exact: true})
	t.restoreFlags()
	t.Load(size, t2, amd64.At(t0, 0))
	t.Bit(bitOps[in.Op], size, t2, t.readRegister(in.Reg, t1))
	if in.Op != isa.BT {
		t.Store(size, amd64.At(t0, 0), t2)
	}
	t.flags = flags{host: true, undefined: in.Op.Effects().Undefined, producer: int16(t.current)}
}

var bitOps = [...]amd64.Bit{isa.BT: amd64.BT, isa.BTS: amd64.BTS, isa.BTR: amd64.BTR, isa.BTC: amd64.BTC}
