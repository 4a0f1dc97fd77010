// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
	"tandem/machine/x86/x87"
)

// Processor tells where parts of a processor are, from its general registers on.
type Processor struct {
	Flags                     int32 // RFLAGS but for the arithmetic ones, which are 0
	CSBase, SSBase            int32
	FSBase, GSBase            int32
	MSRs                      int32 // from STAR on
	CPL                       int32
	CR                        [5]int32 // CR0 to CR4
	GDT                       int32    // the base, and behind it the limit
	Selectors, SelectorsApart int32    // of the segment registers, by number
	Shared                    int32
}

// The order of MSRs.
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

// system is an instruction that asks for more than general registers, or in its own way for memory.
type system struct {
	write writer
	who   privilege
	with  form
}

type privilege uint8

const (
	anyone privilege = iota
	kernel           // in a program it faults
	floats           // anyone, where floating point may be used
)

// form is which instructions of an Op are translated.
type form uint8

const (
	whole         form = iota // all
	quadwords                 // with operands of 8 bytes
	fromSegment               // that read a segment register
	bitString                 // that find the bit anywhere in memory; the others are as any instruction
	ofX87                     // that the host has just so
	fromControl               // that read CR0 to CR4
	ofVectors                 // see gather.go
	estimated                 // see estimate.go
	ofEnvironment             // that load or store the x87 unit's as 64-bit code does
)

// systems are those that are translated.
var systems = [isa.NumOps]system{
	isa.CLI: {write: (*translator).cli, who: kernel}, isa.STI: {write: (*translator).sti, who: kernel},
	isa.CLD: {write: (*translator).direction}, isa.STD: {write: (*translator).direction},
	isa.PUSHF: {(*translator).pushf, anyone, quadwords}, isa.POPF: {(*translator).popf, anyone, quadwords},
	isa.SWAPGS: {write: (*translator).swapgs, who: kernel}, isa.INVLPG: {write: (*translator).nothing, who: kernel},
	isa.RDFSBASE: {write: (*translator).readBase}, isa.RDGSBASE: {write: (*translator).readBase},
	isa.WRFSBASE: {write: (*translator).writeBase}, isa.WRGSBASE: {write: (*translator).writeBase},
	isa.MOVSEG: {(*translator).selector, anyone, fromSegment}, isa.VERW: {write: (*translator).verw, who: kernel},
	isa.RDTSC: {write: (*translator).rdtsc}, isa.RDTSCP: {write: (*translator).rdtsc},
	isa.FLDCW: {write: (*translator).loadControl, who: floats}, isa.FNSTCW: {write: (*translator).storeControl, who: floats},
	isa.LDMXCSR: {write: (*translator).loadMXCSR, who: floats}, isa.STMXCSR: {write: (*translator).storeMXCSR, who: floats},
	isa.SYSCALL: {write: (*translator).syscall}, isa.SYSRET: {(*translator).sysret, kernel, quadwords},
	isa.CLAC: {write: (*translator).accessControl, who: kernel}, isa.STAC: {write: (*translator).accessControl, who: kernel},
	isa.MOVCR: {(*translator).control, kernel, fromControl}, isa.IRET: {(*translator).iret, kernel, quadwords},
	isa.CMPXCHG16B: {write: (*translator).cmpxchg16b},
	isa.BT:         {(*translator).bit, anyone, bitString}, isa.BTS: {(*translator).bit, anyone, bitString},
	isa.BTR: {(*translator).bit, anyone, bitString}, isa.BTC: {(*translator).bit, anyone, bitString},
}

// systemOf is the row of an instruction, or nil if it is as any other.
func systemOf(in *isa.Inst) *system {
	s := &systems[in.Op]
	if s.write == nil || s.with == bitString && (in.Flags&isa.Mem == 0 || in.Args[1] == isa.Ib) {
		return nil
	}
	return s
}

// computes reports whether an instruction does nothing but that, like most that are no systems.
func (s *system) computes() bool {
	return s.with == ofX87 || s.with == ofVectors || s.with == estimated
}

// fits reports whether an instruction is translated.
func (s *system) fits(t *translator, in *isa.Inst) bool {
	memory := in.Flags&isa.Mem != 0
	switch {
	case s.who == kernel && t.user, s.who == floats && !t.vectors, memory && in.ModRM == 0:
		return false
	case s.with == quadwords:
		return in.Size == 8
	case s.with == fromSegment:
		return in.Args[1] == isa.Sw && in.Reg <= isa.GS
	case s.with == fromControl:
		return in.Args[1] == isa.Cn && in.Reg <= 4 && in.Reg != 1
	case s.with == bitString:
		return in.Size >= 4 && in.Addr == 8
	case s.with == estimated:
		return t.AVX512At == 0 // whose registers are longer than what the Frame keeps
	case s.with == ofVectors:
		return canGather(in)
	case s.with == ofEnvironment:
		return t.X87 && x87.Size(in) == environment
	case s.with == ofX87:
		return t.Supports(in, t.code[in.Off:])
	}
	return true
}

// processor is a part of the processor. It takes the register r.
func (t *translator) processor(r amd64.Reg, place int32) amd64.Mem {
	t.Load(amd64.S64, r, at(regsAt))
	return amd64.At(r, place)
}

// toInterpreter leaves on a condition: the interpreter executes the instruction at hand, of which
// nothing was done.
func (t *translator) toInterpreter(c amd64.Cond) { t.leaveIf(c, Site{Reason: core.Interpret}) }

// begin is for an instruction that takes the host's flags and t0, and may be begun once more.
func (t *translator) begin() {
	t.clobber()
	t.again()
}

func (t *translator) nothing(*isa.Inst) {}

func (t *translator) cli(*isa.Inst) {
	t.clobber()
	t.MI(amd64.AND, amd64.S32, t.processor(t1, t.layout.CPU.Flags), ^flagIF)
}

// sti must be followed by an instruction of its trace: an interrupt waits until that is done, and
// nobody looks for one in the middle of a trace.
func (t *translator) sti(*isa.Inst) {
	t.begin()
	if t.left(1) == 0 {
		t.leaveNow(t.before(Site{Reason: core.Interpret}))
		return
	}
	t.MI(amd64.CMP, amd64.S64, t.processor(t1, t.layout.CPU.Shared+emit.PendingAt), 0)
	t.toInterpreter(amd64.NE)
	t.MI(amd64.OR, amd64.S32, amd64.At(t1, t.layout.CPU.Flags), flagIF)
}

// direction is CLD and STD.
func (t *translator) direction(in *isa.Inst) {
	t.clobber()
	flags := t.processor(t1, t.layout.CPU.Flags)
	if in.Op == isa.CLD {
		t.MI(amd64.AND, amd64.S32, flags, ^flagDF)
	} else {
		t.MI(amd64.OR, amd64.S32, flags, flagDF)
	}
}

func (t *translator) pushf(*isa.Inst) {
	t.save()
	t.begin()
	top := t.based(isa.RSP, -8, access{size: 8, store: true})
	t.LoadZX(amd64.S8, t1, at(flagsAt)) // OF
	t.ShiftI(amd64.SHL, amd64.S32, t1, 11)
	t.LoadZX(amd64.S8, t2, at(flagsAt+1))
	t.RR(amd64.OR, amd64.S32, t1, t2)
	t.RM(amd64.OR, amd64.S64, t1, t.processor(t2, t.layout.CPU.Flags))
	t.RI(amd64.AND, amd64.S64, t1, ^flagRF)
	t.Store(amd64.S64, top, t1)
	t.Lea(amd64.S64, guestRSP, amd64.At(guestRSP, -8))
}

// popf leaves to the interpreter what changes more than arithmetic flags, IF and DF.
func (t *translator) popf(*isa.Inst) {
	t.begin()
	t.Load(amd64.S64, t1, t.based(isa.RSP, 0, access{size: 8}))
	t.held = held{}
	rare, may := int32(flagTF|flagNT|flagAC|flagID|flagIOPL), int32(flagDF|flagIF)
	if t.user { // IOPL stays, and IF where IOPL is 0
		rare, may = flagTF|flagNT|flagAC|flagID|flagIF, flagDF
	}
	now := t.processor(t0, t.layout.CPU.Flags)
	t.Load(amd64.S64, t2, now)
	t.RR(amd64.XOR, amd64.S64, t2, t1)
	t.TestI(amd64.S32, t2, rare)
	t.toInterpreter(amd64.NE)
	if !t.user {
		t.MI(amd64.CMP, amd64.S64, amd64.At(t0, t.layout.CPU.Shared+emit.PendingAt), 0)
		t.toInterpreter(amd64.NE)
	}
	t.RI(amd64.AND, amd64.S32, t2, may)
	t.RM(amd64.XOR, amd64.S32, t2, now)
	t.Store(amd64.S32, now, t2)
	t.Lea(amd64.S64, guestRSP, amd64.At(guestRSP, 8))
	t.packFlags(t1, t2)
}

func (t *translator) swapgs(*isa.Inst) {
	cpu := &t.layout.CPU
	t.held = held{}
	other := t.processor(t0, cpu.MSRs+8*kernelGS)
	t.Load(amd64.S64, t1, other)
	t.Load(amd64.S64, t2, at(gsAt))
	t.Store(amd64.S64, other, t2)
	t.Store(amd64.S64, at(gsAt), t1)
	t.Store(amd64.S64, amd64.At(t0, cpu.GSBase), t1)
}

// baseOf is where the base of FS or GS is, for an instruction that reads or writes it: in the
// Frame and in the processor.
func (t *translator) baseOf(in *isa.Inst) (frame, cpu int32) {
	if in.Op == isa.RDFSBASE || in.Op == isa.WRFSBASE {
		return fsAt, t.layout.CPU.FSBase
	}
	return gsAt, t.layout.CPU.GSBase
}

// baseAllowed leaves where the kernel does not allow these instructions.
func (t *translator) baseAllowed() {
	t.begin()
	t.TestMI(amd64.S32, t.processor(t1, t.layout.CPU.CR[4]), cr4FSGSBASE)
	t.toInterpreter(amd64.E)
}

func (t *translator) readBase(in *isa.Inst) {
	t.baseAllowed()
	frame, _ := t.baseOf(in)
	t.Load(amd64.S64, t0, at(frame))
	t.set(in.RM, sizeOf(in), t0)
}

// writeBase leaves an address that is not canonical to the interpreter.
func (t *translator) writeBase(in *isa.Inst) {
	t.baseAllowed()
	t.Mov(sizeOf(in), t0, t.read(in.RM, t0))
	t.Mov(amd64.S64, t2, t0)
	t.ShiftI(amd64.SHL, amd64.S64, t2, 16)
	t.ShiftI(amd64.SAR, amd64.S64, t2, 16)
	t.RR(amd64.CMP, amd64.S64, t2, t0)
	t.toInterpreter(amd64.NE)
	frame, cpu := t.baseOf(in)
	t.Store(amd64.S64, at(frame), t0)
	t.Store(amd64.S64, amd64.At(t1, cpu), t0)
}

// sizeOf is that of an operand of 4 or 8 bytes.
func sizeOf(in *isa.Inst) amd64.Size {
	if in.Size == 4 {
		return amd64.S32
	}
	return amd64.S64
}

// selector reads a segment register.
func (t *translator) selector(in *isa.Inst) {
	memory := in.Flags&isa.Mem != 0
	var to amd64.Mem
	if memory {
		to = t.operand(in, access{size: 2, store: true})
	}
	t.LoadZX(amd64.S16, t1, t.processor(t1, t.layout.CPU.Selectors+int32(in.Reg)*t.layout.CPU.SelectorsApart))
	switch r := homes[in.RM]; {
	case memory:
		t.Store(amd64.S16, to, t1)
	case in.Size > 2:
		t.set(in.RM, amd64.S64, t1)
	case r&inFrame != 0:
		t.Store(amd64.S16, home(r), t1)
	default:
		t.Mov(amd64.S16, r, t1)
	}
}

// control reads a control register.
func (t *translator) control(in *isa.Inst) {
	t.Load(amd64.S64, t1, t.processor(t1, t.layout.CPU.CR[in.Reg]))
	t.set(in.RM, amd64.S64, t1)
}

// verw asks whether a kernel may write to a segment of the GDT. Kernels do it for what else it
// does, on processors with leaks.
func (t *translator) verw(in *isa.Inst) {
	const data, write, exec = 1 << 12, 1 << 9, 1 << 11 // of a descriptor's upper half
	t.save()
	t.begin()
	begun := t.resume
	if in.Flags&isa.Mem != 0 {
		t.LoadZX(amd64.S16, t0, t.operand(in, access{size: 2}))
	} else {
		t.MovZX(amd64.S16, t0, t.read(in.RM, t0))
	}
	t.held, t.resume = held{}, begun
	t.TestI(amd64.S32, t0, 7) // another privilege, or the LDT
	t.toInterpreter(amd64.NE)
	t.Test(amd64.S32, t0, t0)
	t.toInterpreter(amd64.E)
	t.descriptor()
	t.Load(amd64.S32, t1, amd64.At(t0, 4))
	t.RI(amd64.AND, amd64.S32, t1, data|write|exec)
	t.RI(amd64.CMP, amd64.S32, t1, data|write)
	t.MovImmKeep(t1, 0)
	t.Set(amd64.E, t1)
	t.ShiftI(amd64.SHL, amd64.S32, t1, 14)
	t.LoadZX(amd64.S16, t2, at(flagsAt))
	t.RI(amd64.AND, amd64.S32, t2, int32(savedMask(isa.Arithmetic&^isa.ZF)))
	t.RR(amd64.OR, amd64.S32, t2, t1)
	t.Store(amd64.S16, at(flagsAt), t2)
}

func (t *translator) rdtsc(in *isa.Inst) {
	cpu := &t.layout.CPU
	t.begin()
	t.processor(t1, 0)
	if t.user {
		t.TestMI(amd64.S32, amd64.At(t1, cpu.CR[4]), cr4TSD)
		t.toInterpreter(amd64.NE)
	}
	t.Load(amd64.S64, amd64.RAX, amd64.At(t1, cpu.Shared+emit.EndAt))
	t.RR(amd64.SUB, amd64.S64, amd64.RAX, steps)
	t.RI(amd64.SUB, amd64.S64, amd64.RAX, int32(t.left(0)))
	t.ReadTSC(amd64.At(t1, cpu.Shared))
	if in.Op == isa.RDTSCP {
		t.Load(amd64.S32, amd64.RCX, amd64.At(t1, cpu.MSRs+8*tscAux))
	}
}

// allOnes and fixedOnes are the control words that the x87 unit makes of all ones and of 0.
var allOnes, fixedOnes = func() (a, f int32) {
	var u x87.Unit
	u.SetControl(0xffff)
	a = int32(u.Control())
	u.SetControl(0)
	return a, int32(u.Control())
}()

// loadControl is the interpreter's if an exception waits, or could from now on. The host's unit has the word too: there may be the
// guest's.
func (t *translator) loadControl(in *isa.Inst) {
	cpu := &t.layout.CPU
	t.begin()
	from := t.operand(in, access{size: 2})
	t.Load(amd64.S64, t2, t.processor(t1, cpu.Shared+emit.ControlAt))
	t.Unary(amd64.NOT, amd64.S32, t2)
	t.RM(amd64.AND, amd64.S64, t2, amd64.At(t1, cpu.Shared+emit.ExceptionsAt))
	t.toInterpreter(amd64.NE)
	t.setControl(from)
	t.FPUDisp32(amd64.FLDCW, t1, cpu.Shared+emit.ControlAt)
}

// setControl makes the word at a place that of the guest's x87 unit, or leaves if it lets exceptions be taken. t1 is the processor
// then; it takes t2.
func (t *translator) setControl(from amd64.Mem) {
	t.LoadZX(amd64.S16, t2, from)
	t.RI(amd64.AND, amd64.S32, t2, allOnes)
	t.RI(amd64.OR, amd64.S32, t2, fixedOnes)
	t.Unary(amd64.NOT, amd64.S32, t2)
	t.TestI(amd64.S32, t2, masksAll)
	t.toInterpreter(amd64.NE)
	t.Unary(amd64.NOT, amd64.S32, t2)
	t.Store(amd64.S64, t.processor(t1, t.layout.CPU.Shared+emit.ControlAt), t2)
}

func (t *translator) storeControl(in *isa.Inst) {
	to := t.operand(in, access{size: 2, store: true})
	t.Load(amd64.S64, t1, t.processor(t1, t.layout.CPU.Shared+emit.ControlAt))
	t.Store(amd64.S16, to, t1)
}

// loadMXCSR leaves to the interpreter what faults, and what lets exceptions be taken: translated
// code runs with all masked.
func (t *translator) loadMXCSR(in *isa.Inst) {
	const masked, known = 0x1f80, 0xffff
	t.begin()
	t.areMasked()
	from := t.operand(in, access{size: 4})
	t.Load(amd64.S32, t1, from)
	t.RI(amd64.AND, amd64.S32, t1, masked|^known)
	t.RI(amd64.CMP, amd64.S32, t1, masked)
	t.toInterpreter(amd64.NE)
	t.LdMXCSR(from)
}

func (t *translator) storeMXCSR(in *isa.Inst) {
	t.begin()
	t.areMasked()
	t.plain(in)
}

// cmpxchg16b does not say how much it accesses, as others do.
func (t *translator) cmpxchg16b(in *isa.Inst) {
	wide := *in
	wide.Width = 16
	t.plain(&wide)
}

// bit is BT, BTS, BTR and BTC of a bit string in memory, by a number in a register that has a sign.
func (t *translator) bit(in *isa.Inst) {
	size, shift := sizeOf(in), uint8(5)
	if in.Size == 8 {
		shift = 6
	}
	t.begin()
	t.linear(in)
	if r := t.read(in.Reg, t1); in.Size == 8 {
		t.Mov(amd64.S64, t1, r)
	} else {
		t.MovSX(amd64.S32, amd64.S64, t1, r)
	}
	t.ShiftI(amd64.SAR, amd64.S64, t1, shift)
	t.Lea(amd64.S64, t0, amd64.Mem{Base: t0, Index: t1, Scale: in.Size})
	t.page(int32(in.Size), access{size: in.Size, store: in.Op != isa.BT})
	t.restore()
	t.Load(size, t2, amd64.At(t0, 0))
	t.Bit(bitOps[in.Op], size, t2, t.read(in.Reg, t1))
	if in.Op != isa.BT {
		t.Store(size, amd64.At(t0, 0), t2)
	}
	t.flags = flags{host: true, undefined: in.Op.Effects().Undefined, by: int16(t.now)}
}

var bitOps = [...]amd64.Bit{isa.BT: amd64.BT, isa.BTS: amd64.BTS, isa.BTR: amd64.BTR, isa.BTC: amd64.BTC}
