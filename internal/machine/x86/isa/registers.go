// SPDX-License-Identifier: Apache-2.0

package isa

// Registers is a set of general registers (bits 0 to 15) and vector registers (16 to 31).
// A register that is written in part is read too: so the upper half of a vector register by
// every legacy instruction.
type Registers uint32

func general(n ...uint8) (r Registers) {
	for _, i := range n {
		r |= 1 << (i & 15)
	}
	return r
}

func vectors(n uint8) Registers { return 1 << 16 << (n & 15) }

// operand is what an instruction does with one of its explicit operands.
type operand uint8

const (
	in    operand = 1
	out   operand = 2
	inout         = in | out
)

// usage is what an Op does with its operands in order, and with registers that it implies.
type usage struct {
	operands      [4]operand
	reads, writes Registers
}

// Uses returns the registers that the instruction may read and write. What MMX and x87
// instructions do with their own registers is left out.
func (i *Inst) Uses() (reads, writes Registers) {
	u := usages[i.Op]
	if i.Op == IMUL && i.Args[1] == NoArg {
		u = usages[MUL]
	}
	reads, writes = u.reads, u.writes
	if u.operands == ([4]operand{}) {
		u.operands = i.usual()
	}
	for n, a := range i.Args {
		if a == NoArg {
			break
		}
		r, whole := i.register(a)
		if u.operands[n]&out != 0 {
			writes |= r
			if !whole {
				reads |= r
			}
		}
		if u.operands[n]&in != 0 {
			reads |= r
		}
	}
	if i.Flags&Mem != 0 && i.ModRM != 0 {
		if i.Base < 16 {
			reads |= general(i.Base)
		}
		if i.Index < 16 {
			if i.Op.Is(Gather) {
				reads |= vectors(i.Index)
			} else {
				reads |= general(i.Index)
			}
		}
	}
	if i.Flags&VEX == 0 && (i.Op == PBLENDVB || i.Op == BLENDVPS || i.Op == BLENDVPD) {
		reads |= vectors(0)
	}
	if i.Size < 4 {
		reads |= writes
	}
	if i.Op.Is(StringOp) && i.Flags&(Rep|Repne) != 0 {
		reads, writes = reads|general(RCX), writes|general(RCX)
	}
	return reads, writes
}

// usual is the way of most instructions: the first operand is changed, by the others. A VEX
// instruction does not read its destination.
func (i *Inst) usual() [4]operand {
	if i.Op.Is(SIMD) && (i.Flags&VEX != 0 && !i.Op.Is(FMA|AVX512) || facts[i.Args[0]].method == modrmReg) {
		return [4]operand{out, in, in, in}
	}
	return [4]operand{inout, in, in, in}
}

// register is the register that an operand is, if any, and whether writing it writes all of it.
func (i *Inst) register(a Arg) (r Registers, whole bool) {
	f := &facts[a]
	wide := i.Size >= 4
	switch f.method {
	case rm, registerOnly:
		if i.Flags&Mem != 0 {
			return 0, true
		}
		return generalOperand(i.RM), wide
	case rmWide:
		if i.Flags&Mem != 0 {
			return 0, true
		}
		return generalOperand(i.RM), i.Op != MOVSEG && i.Op != SLDT && i.Op != STR && i.Op != SMSW || i.Size >= 4
	case opcodeReg:
		return generalOperand(i.RM), wide
	case modrmReg:
		return generalOperand(i.Reg), wide
	case vvvvReg:
		return generalOperand(i.V), wide
	case implied:
		switch a {
		case AL, AX, EAX, RAXv:
			return general(RAX), wide
		case CL:
			return general(RCX), false
		case DX:
			return general(RDX), false
		}
	case regVector:
		return vectors(i.Reg), i.Flags&VEX != 0
	case vvvv:
		if i.Flags&VEX != 0 {
			return vectors(i.V), true
		}
		if i.Args[0] == a { // shifts by an immediate: it is U
			return vectors(i.RM), false
		}
	case rmVector, rmVectorOnly:
		if i.Flags&Mem == 0 {
			return vectors(i.RM), i.Flags&VEX != 0
		}
	case immVector:
		return vectors(uint8(i.Imm >> 4)), true
	}
	return 0, true
}

func generalOperand(n uint8) Registers {
	if n >= AH {
		n -= AH
	}
	return general(n)
}

var usages = func() (t [NumOps]usage) {
	ax, cx, dx, sp, di, si := general(RAX), general(RCX), general(RDX), general(RSP), general(RDI), general(RSI)
	readsAll, writesFirst := [4]operand{in, in, in, in}, [4]operand{out, in, in, in}
	for _, l := range [...]struct {
		usage
		ops []Op
	}{
		{usage{operands: readsAll}, []Op{CMP, TEST, BT, JMP, CMPS, COMISS, COMISD, UCOMISS, UCOMISD, PTEST, VTESTPS, VTESTPD,
			LGDT, LIDT, LLDT, LTR, LMSW, VERR, VERW, NOP, PREFETCH, INVPCID, WRFSBASE, WRGSBASE, UD0, UD1, BOUND, JMPF, LDMXCSR}},
		{usage{operands: writesFirst}, []Op{MOV, MOVZX, MOVSX, MOVSXD, MOVBE, LEA, TZCNT, LZCNT, POPCNT, ANDN, BEXTR, BLSR, BLSMSK, BLSI,
			BZHI, PDEP, PEXT, RORX, SARX, SHLX, SHRX, RDFSBASE, RDGSBASE, RDPID, RDRAND, RDSEED, MOVCR, MOVDR, MOVSEG, SLDT, STR, SMSW, LDS, MOVNTI}},
		{usage{operands: [4]operand{inout, inout}}, []Op{XCHG, XADD}},
		{usage{[4]operand{inout, in}, ax, ax}, []Op{CMPXCHG}},
		{usage{readsAll, ax | dx | cx | general(RBX), ax | dx}, []Op{CMPXCHG8B, CMPXCHG16B}},
		{usage{readsAll, sp, sp}, []Op{PUSH, PUSHSEG, PUSHF, POPF, CALL, RET, CALLF, RETF, IRET, POPSEG}},
		{usage{writesFirst, sp, sp}, []Op{POP}},
		{usage{readsAll, general(RSP, RBP), general(RSP, RBP)}, []Op{ENTER, LEAVE}},
		{usage{readsAll, 0xff, sp}, []Op{PUSHA}},
		{usage{readsAll, sp, 0xff}, []Op{POPA}},
		{usage{readsAll, ax | dx, ax | dx}, []Op{MUL, DIV, IDIV}},
		{usage{readsAll, ax, ax}, []Op{CBW, LAHF, AAA, AAS, AAD, AAM, DAA, DAS, SALC}},
		{usage{readsAll, ax | dx, dx}, []Op{CWD}},
		{usage{readsAll, ax, 0}, []Op{SAHF}},
		{usage{[4]operand{out, out, in}, dx, 0}, []Op{MULX}},
		{usage{readsAll, ax | general(RBX), ax}, []Op{XLAT}},
		{usage{readsAll, si | di, si | di}, []Op{MOVS, CMPS}},
		{usage{readsAll, ax | di, di}, []Op{STOS, SCAS}},
		{usage{readsAll, ax | si, ax | si}, []Op{LODS}},
		{usage{readsAll, dx | di, di}, []Op{INS}},
		{usage{readsAll, dx | si, si}, []Op{OUTS}},
		{usage{writesFirst, 0, 0}, []Op{IN}},
		{usage{readsAll, 0, 0}, []Op{OUT}},
		{usage{readsAll, cx, cx}, []Op{LOOP, LOOPE, LOOPNE}},
		{usage{readsAll, cx, 0}, []Op{JCXZ}},
		{usage{readsAll, 0, cx | general(R11)}, []Op{SYSCALL}},
		{usage{readsAll, cx | general(R11), 0}, []Op{SYSRET}},
		{usage{readsAll, cx | dx, sp}, []Op{SYSENTER, SYSEXIT}},
		{usage{readsAll, ax | cx, ax | cx | dx | general(RBX)}, []Op{CPUID}},
		{usage{readsAll, cx, ax | dx}, []Op{RDMSR, RDPMC, XGETBV}},
		{usage{readsAll, 0, ax | dx}, []Op{RDTSC}},
		{usage{readsAll, 0, ax | dx | cx}, []Op{RDTSCP}},
		{usage{readsAll, ax, 0}, []Op{CLZERO}},
		{usage{readsAll, ax | cx | dx, 0}, []Op{WRMSR, XSETBV}},
		{usage{readsAll, ax | dx | 0xffff_0000, 0}, []Op{XSAVE, XSAVEOPT}},
		{usage{readsAll, ax | dx | 0xffff_0000, 0xffff_0000}, []Op{XRSTOR}},
		{usage{readsAll, 0xffff_0000, 0}, []Op{FXSAVE}},
		{usage{readsAll, 0xffff_0000, 0xffff_0000}, []Op{FXRSTOR, VZEROUPPER}},
		{usage{readsAll, ax, ax}, []Op{FNSTSW}},
		{usage{[4]operand{inout, in, in}, vectors(0), 0}, []Op{SHA256RNDS2}},
		{usage{readsAll, di, 0}, []Op{MASKMOVQ, MASKMOVDQU}},
		{usage{readsAll, ax | dx, cx}, []Op{PCMPESTRI}},
		{usage{readsAll, 0, cx}, []Op{PCMPISTRI}},
		{usage{readsAll, ax | dx | vectors(0), vectors(0)}, []Op{PCMPESTRM}},
		{usage{readsAll, vectors(0), vectors(0)}, []Op{PCMPISTRM}},
		{usage{[4]operand{inout, in, inout}, 0, 0}, []Op{VPGATHERDD, VPGATHERDQ, VPGATHERQD, VPGATHERQQ, VGATHERDPS, VGATHERDPD, VGATHERQPS, VGATHERQPD}},
	} {
		for _, op := range l.ops {
			t[op] = l.usage
		}
	}
	return t
}()
