// SPDX-License-Identifier: Apache-2.0

package isa

// row is one instruction of an opcode map.
type row struct {
	op   Op // or a group's number
	args [4]Arg
	attr attr
}

// attr is what else a row says. The first are the superscripts of SDM vol. 2, table A-1.
type attr uint32

const (
	I64     attr = 1 << iota // not in 64-bit mode
	O64                      // only there
	D64                      // 64 bits there by default
	F64                      // always 64 bits there
	AVX                      // has a VEX form too
	VEXOnly                  // has no other
	L0                       // VEX.L must be 0
	L1
	W0 // VEX.W must be 0
	W1
	WNext   // W chooses the next Op
	RegNext // so does a register in ModRM.rm
	VNext   // so does VEX
	VSIB    // the index is a vector register
	HReg    // the H operand is there with a register in ModRM.rm only

	needModRM
	inOpcode
	group
	x87Op
)

func (r row) has(a attr) bool { return r.attr&a != 0 }

// e is an instruction: its operands, then its attributes.
func e(op Op, what ...any) row {
	r, n := row{op: op}, 0
	for _, w := range what {
		switch w := w.(type) {
		case attr:
			r.attr |= w
		case Arg:
			r.args[n] = w
			n++
			switch facts[w].method {
			case rm, rmWide, memoryOnly, registerOnly, modrmReg, segment, control, regVector, rmVector, rmVectorOnly, regMMX, rmMMX, rmMMXOnly:
				r.attr |= needModRM
			case opcodeReg:
				r.attr |= inOpcode
			}
		}
	}
	return r
}

// grp is a group (SDM vol. 2, table A-6): ModRM says which instruction.
func grp(n Op, what ...any) row {
	r := e(n, what...)
	r.attr |= group | needModRM
	return r
}

// column is a mandatory prefix, in the order of VEX.pp, or how a line fills several places.
type column uint8

const (
	np column = iota
	p66
	pF3
	pF2
	xx  // whatever the prefix
	x8  // xx for eight opcodes, the register in the low bits
	cc  // xx for sixteen opcodes, the condition in the low bits
	alu // the six forms that begin the one-byte map's rows
	mm  // np for MMX (Pq, Qq), p66 for SSE and AVX (Vx, Hx, Wx); what else e says comes behind
)

type enc struct {
	opcode byte
	pp     column
	row    row
}

// maps are the one-byte map, 0F, 0F38 and 0F3A, by opcode and prefix.
var maps = [4][256][4]row{fill(oneByte), fill(twoByte, vector0F), fill(map0F38, vector0F38), fill(vector0F3A)}

func fill(lists ...[]enc) (m [256][4]row) {
	for _, list := range lists {
		for _, l := range list {
			l.fill(&m)
		}
	}
	return m
}

func (l enc) fill(m *[256][4]row) {
	all := func(b byte, r row) { m[b] = [4]row{r, r, r, r} }
	switch l.pp {
	case xx:
		all(l.opcode, l.row)
	case x8:
		for i := range byte(8) {
			all(l.opcode+i, l.row)
		}
	case cc:
		for i := range byte(16) {
			r := l.row
			r.op += Op(i)
			all(l.opcode+i, r)
		}
	case alu:
		for i, args := range [][2]Arg{{Eb, Gb}, {Ev, Gv}, {Gb, Eb}, {Gv, Ev}, {AL, Ib}, {RAXv, Iz}} {
			all(l.opcode+byte(i), e(l.row.op, args[0], args[1]))
		}
	case mm:
		last, a := l.row.args[0], l.row.attr
		m[l.opcode][np] = e(l.row.op, Pq, Qq, last, a)
		m[l.opcode][p66] = e(l.row.op, Vx, Hx, Wx, last, a|AVX)
	default:
		m[l.opcode][l.pp] = l.row
	}
}

// SDM vol. 2, table A-2.
var oneByte = []enc{
	{0x00, alu, e(ADD)}, {0x06, xx, e(PUSHSEG, SegES, I64)}, {0x07, xx, e(POPSEG, SegES, I64)},
	{0x08, alu, e(OR)}, {0x0e, xx, e(PUSHSEG, SegCS, I64)},
	{0x10, alu, e(ADC)}, {0x16, xx, e(PUSHSEG, SegSS, I64)}, {0x17, xx, e(POPSEG, SegSS, I64)},
	{0x18, alu, e(SBB)}, {0x1e, xx, e(PUSHSEG, SegDS, I64)}, {0x1f, xx, e(POPSEG, SegDS, I64)},
	{0x20, alu, e(AND)}, {0x27, xx, e(DAA, I64)},
	{0x28, alu, e(SUB)}, {0x2f, xx, e(DAS, I64)},
	{0x30, alu, e(XOR)}, {0x37, xx, e(AAA, I64)},
	{0x38, alu, e(CMP)}, {0x3f, xx, e(AAS, I64)},
	{0x40, x8, e(INC, Zv, I64)}, {0x48, x8, e(DEC, Zv, I64)},
	{0x50, x8, e(PUSH, Zv, D64)}, {0x58, x8, e(POP, Zv, D64)},
	{0x60, xx, e(PUSHA, I64)}, {0x61, xx, e(POPA, I64)}, {0x62, xx, e(BOUND, Gv, Ma, I64)},
	{0x63, xx, e(MOVSXD, Gv, Ed)}, // ARPL outside 64-bit mode: see Decode
	{0x68, xx, e(PUSH, Iz, D64)}, {0x69, xx, e(IMUL, Gv, Ev, Iz)}, {0x6a, xx, e(PUSH, Ibs, D64)}, {0x6b, xx, e(IMUL, Gv, Ev, Ibs)},
	{0x6c, xx, e(INS, Yb, DX)}, {0x6d, xx, e(INS, Yz, DX)}, {0x6e, xx, e(OUTS, DX, Xb)}, {0x6f, xx, e(OUTS, DX, Xz)},
	{0x70, cc, e(JO, Jb, F64)},
	{0x80, xx, grp(1, Eb, Ib)}, {0x81, xx, grp(1, Ev, Iz)}, {0x82, xx, grp(1, Eb, Ib, I64)}, {0x83, xx, grp(1, Ev, Ibs)},
	{0x84, xx, e(TEST, Eb, Gb)}, {0x85, xx, e(TEST, Ev, Gv)}, {0x86, xx, e(XCHG, Eb, Gb)}, {0x87, xx, e(XCHG, Ev, Gv)},
	{0x88, xx, e(MOV, Eb, Gb)}, {0x89, xx, e(MOV, Ev, Gv)}, {0x8a, xx, e(MOV, Gb, Eb)}, {0x8b, xx, e(MOV, Gv, Ev)},
	{0x8c, xx, e(MOVSEG, RvMw, Sw)}, {0x8d, xx, e(LEA, Gv, M)}, {0x8e, xx, e(MOVSEG, Sw, Ew)}, {0x8f, xx, grp(a1, Ev, D64)},
	{0x90, x8, e(XCHG, Zv, RAXv)}, {0x90, pF3, e(PAUSE)},
	{0x98, xx, e(CBW)}, {0x99, xx, e(CWD)}, {0x9a, xx, e(CALLF, Ap, I64)}, {0x9b, xx, e(FWAIT)},
	{0x9c, xx, e(PUSHF, D64)}, {0x9d, xx, e(POPF, D64)}, {0x9e, xx, e(SAHF)}, {0x9f, xx, e(LAHF)},
	{0xa0, xx, e(MOV, AL, Ob)}, {0xa1, xx, e(MOV, RAXv, Ov)}, {0xa2, xx, e(MOV, Ob, AL)}, {0xa3, xx, e(MOV, Ov, RAXv)},
	{0xa4, xx, e(MOVS, Yb, Xb)}, {0xa5, xx, e(MOVS, Yv, Xv)}, {0xa6, xx, e(CMPS, Xb, Yb)}, {0xa7, xx, e(CMPS, Xv, Yv)},
	{0xa8, xx, e(TEST, AL, Ib)}, {0xa9, xx, e(TEST, RAXv, Iz)},
	{0xaa, xx, e(STOS, Yb, AL)}, {0xab, xx, e(STOS, Yv, RAXv)}, {0xac, xx, e(LODS, AL, Xb)}, {0xad, xx, e(LODS, RAXv, Xv)},
	{0xae, xx, e(SCAS, AL, Yb)}, {0xaf, xx, e(SCAS, RAXv, Yv)},
	{0xb0, x8, e(MOV, Zb, Ib)}, {0xb8, x8, e(MOV, Zv, Iv)},
	{0xc0, xx, grp(2, Eb, Ib)}, {0xc1, xx, grp(2, Ev, Ib)}, {0xc2, xx, e(RET, Iw, F64)}, {0xc3, xx, e(RET, F64)},
	{0xc4, xx, e(LDS, Gv, Mp, SegES, I64)}, {0xc5, xx, e(LDS, Gv, Mp, SegDS, I64)},
	{0xc6, xx, grp(11, Eb, Ib)}, {0xc7, xx, grp(11, Ev, Iz)},
	{0xc8, xx, e(ENTER, Iw, Ib2, D64)}, {0xc9, xx, e(LEAVE, D64)}, {0xca, xx, e(RETF, Iw)}, {0xcb, xx, e(RETF)},
	{0xcc, xx, e(INT3)}, {0xcd, xx, e(INT, Ib)}, {0xce, xx, e(INTO, I64)}, {0xcf, xx, e(IRET)},
	{0xd0, xx, grp(2, Eb, One)}, {0xd1, xx, grp(2, Ev, One)}, {0xd2, xx, grp(2, Eb, CL)}, {0xd3, xx, grp(2, Ev, CL)},
	{0xd4, xx, e(AAM, Ib, I64)}, {0xd5, xx, e(AAD, Ib, I64)}, {0xd6, xx, e(SALC, I64)}, {0xd7, xx, e(XLAT, Xb)},
	{0xe0, xx, e(LOOPNE, Jb, F64)}, {0xe1, xx, e(LOOPE, Jb, F64)}, {0xe2, xx, e(LOOP, Jb, F64)}, {0xe3, xx, e(JCXZ, Jb, F64)},
	{0xe4, xx, e(IN, AL, Ib)}, {0xe5, xx, e(IN, EAX, Ib)}, {0xe6, xx, e(OUT, Ib, AL)}, {0xe7, xx, e(OUT, Ib, EAX)},
	{0xe8, xx, e(CALL, Jz, F64)}, {0xe9, xx, e(JMP, Jz, F64)}, {0xea, xx, e(JMPF, Ap, I64)}, {0xeb, xx, e(JMP, Jb, F64)},
	{0xec, xx, e(IN, AL, DX)}, {0xed, xx, e(IN, EAX, DX)}, {0xee, xx, e(OUT, DX, AL)}, {0xef, xx, e(OUT, DX, EAX)},
	{0xf1, xx, e(INT1)}, {0xf4, xx, e(HLT)}, {0xf5, xx, e(CMC)}, {0xf6, xx, grp(3, Eb)}, {0xf7, xx, grp(30, Ev)},
	{0xf8, xx, e(CLC)}, {0xf9, xx, e(STC)}, {0xfa, xx, e(CLI)}, {0xfb, xx, e(STI)}, {0xfc, xx, e(CLD)}, {0xfd, xx, e(STD)},
	{0xfe, xx, grp(4, Eb)}, {0xff, xx, grp(5, Ev)},
}

// SDM vol. 2, table A-3, without vectors.
var twoByte = []enc{
	{0x00, xx, grp(6)}, {0x01, xx, grp(7)}, {0x02, xx, e(LAR, Gv, RvMw)}, {0x03, xx, e(LSL, Gv, RvMw)},
	{0x05, xx, e(SYSCALL)}, {0x06, xx, e(CLTS)}, {0x07, xx, e(SYSRET)},
	{0x08, xx, e(INVD)}, {0x09, xx, e(WBINVD)}, {0x0b, xx, e(UD2)}, {0x0d, xx, e(PREFETCH, M)},
	{0x18, x8, e(NOP, Ev)}, {0x18, xx, grp(16, Ev)},
	{0x20, xx, e(MOVCR, Rn, Cn)}, {0x21, xx, e(MOVDR, Rn, Dn)}, {0x22, xx, e(MOVCR, Cn, Rn)}, {0x23, xx, e(MOVDR, Dn, Rn)},
	{0x30, xx, e(WRMSR)}, {0x31, xx, e(RDTSC)}, {0x32, xx, e(RDMSR)}, {0x33, xx, e(RDPMC)},
	{0x34, xx, e(SYSENTER)}, {0x35, xx, e(SYSEXIT)},
	{0x40, cc, e(CMOVO, Gv, Ev)}, {0x80, cc, e(JO, Jz, F64)}, {0x90, cc, e(SETO, Eb)},
	{0xa0, xx, e(PUSHSEG, SegFS, D64)}, {0xa1, xx, e(POPSEG, SegFS, D64)}, {0xa2, xx, e(CPUID)}, {0xa3, xx, e(BT, Ev, Gv)},
	{0xa4, xx, e(SHLD, Ev, Gv, Ib)}, {0xa5, xx, e(SHLD, Ev, Gv, CL)},
	{0xa8, xx, e(PUSHSEG, SegGS, D64)}, {0xa9, xx, e(POPSEG, SegGS, D64)}, {0xab, xx, e(BTS, Ev, Gv)},
	{0xac, xx, e(SHRD, Ev, Gv, Ib)}, {0xad, xx, e(SHRD, Ev, Gv, CL)}, {0xae, xx, grp(15)}, {0xaf, xx, e(IMUL, Gv, Ev)},
	{0xb0, xx, e(CMPXCHG, Eb, Gb)}, {0xb1, xx, e(CMPXCHG, Ev, Gv)}, {0xb2, xx, e(LDS, Gv, Mp, SegSS)}, {0xb3, xx, e(BTR, Ev, Gv)},
	{0xb4, xx, e(LDS, Gv, Mp, SegFS)}, {0xb5, xx, e(LDS, Gv, Mp, SegGS)}, {0xb6, xx, e(MOVZX, Gv, Eb)}, {0xb7, xx, e(MOVZX, Gv, Ew)},
	{0xb8, pF3, e(POPCNT, Gv, Ev)}, {0xb9, xx, e(UD1, Gv, Ev)}, {0xba, xx, grp(8, Ev, Ib)}, {0xbb, xx, e(BTC, Ev, Gv)},
	{0xbc, xx, e(BSF, Gv, Ev)}, {0xbc, pF3, e(TZCNT, Gv, Ev)}, {0xbd, xx, e(BSR, Gv, Ev)}, {0xbd, pF3, e(LZCNT, Gv, Ev)},
	{0xbe, xx, e(MOVSX, Gv, Eb)}, {0xbf, xx, e(MOVSX, Gv, Ew)},
	{0xc0, xx, e(XADD, Eb, Gb)}, {0xc1, xx, e(XADD, Ev, Gv)}, {0xc3, np, e(MOVNTI, My, Gy)}, {0xc7, xx, grp(9)},
	{0xc8, x8, e(BSWAP, Zv)}, {0xff, xx, e(UD0, Gv, Ev)},
}

// SDM vol. 2, table A-4, without vectors.
var map0F38 = []enc{
	{0x82, p66, e(INVPCID, Gn, Mdq)},
	{0xf0, np, e(MOVBE, Gv, Mv)}, {0xf0, p66, e(MOVBE, Gv, Mv)}, {0xf0, pF2, e(CRC32, Gd, Eb)},
	{0xf1, np, e(MOVBE, Mv, Gv)}, {0xf1, p66, e(MOVBE, Mv, Gv)}, {0xf1, pF2, e(CRC32, Gd, Ev)},
	{0xf2, np, e(ANDN, Gy, By, Ey, VEXOnly, L0)}, {0xf3, np, grp(17, By, Ey, VEXOnly, L0)},
	{0xf5, np, e(BZHI, Gy, Ey, By, VEXOnly, L0)}, {0xf5, pF3, e(PEXT, Gy, By, Ey, VEXOnly, L0)}, {0xf5, pF2, e(PDEP, Gy, By, Ey, VEXOnly, L0)},
	{0xf6, p66, e(ADCX, Gy, Ey)}, {0xf6, pF3, e(ADOX, Gy, Ey)}, {0xf6, pF2, e(MULX, Gy, By, Ey, VEXOnly, L0)},
	{0xf7, np, e(BEXTR, Gy, Ey, By, VEXOnly, L0)}, {0xf7, p66, e(SHLX, Gy, Ey, By, VEXOnly, L0)},
	{0xf7, pF3, e(SARX, Gy, Ey, By, VEXOnly, L0)}, {0xf7, pF2, e(SHRX, Gy, Ey, By, VEXOnly, L0)},
}

// form says which ModRM bytes a choice is for.
type form uint8

const (
	anyRM form = iota // ModRM.reg is n
	inMem             // and ModRM.rm in memory
	inReg             // and ModRM.rm a register
	exact             // ModRM is n
)

type choice struct {
	form form
	n    byte
	pp   column
	row  row
}

func (c *choice) matches(modrm byte, pp column) bool {
	if c.pp != xx && c.pp != pp {
		return false
	}
	reg := modrm>>3&7 == c.n
	switch c.form {
	case inMem:
		return reg && modrm < 0xc0
	case inReg:
		return reg && modrm >= 0xc0
	case exact:
		return modrm == c.n
	}
	return reg
}

// each makes a group whose instructions follow ModRM.reg alone.
func each(ops ...Op) (g []choice) {
	for i, op := range ops {
		if op != Illegal {
			g = append(g, choice{anyRM, byte(i), xx, e(op)})
		}
	}
	return g
}

// a1 is group 1A.
const a1 = 18

// groups are SDM vol. 2, table A-6. Group 3 has two lines, for TEST's immediates.
var groups = [...][]choice{
	1:  each(ADD, OR, ADC, SBB, AND, SUB, XOR, CMP),
	a1: each(POP),
	2:  each(ROL, ROR, RCL, RCR, SHL, SHR, SHL, SAR),
	3:  append(each(Illegal, Illegal, NOT, NEG, MUL, IMUL, DIV, IDIV), choice{anyRM, 0, xx, e(TEST, Eb, Ib)}, choice{anyRM, 1, xx, e(TEST, Eb, Ib)}),
	30: append(each(Illegal, Illegal, NOT, NEG, MUL, IMUL, DIV, IDIV), choice{anyRM, 0, xx, e(TEST, Ev, Iz)}, choice{anyRM, 1, xx, e(TEST, Ev, Iz)}),
	4:  each(INC, DEC),
	5: {
		{anyRM, 0, xx, e(INC)}, {anyRM, 1, xx, e(DEC)},
		{anyRM, 2, xx, e(CALL, Ev, F64)}, {inMem, 3, xx, e(CALLF, Mp)},
		{anyRM, 4, xx, e(JMP, Ev, F64)}, {inMem, 5, xx, e(JMPF, Mp)}, {anyRM, 6, xx, e(PUSH, Ev, D64)},
	},
	6: {
		{anyRM, 0, xx, e(SLDT, RvMw)}, {anyRM, 1, xx, e(STR, RvMw)}, {anyRM, 2, xx, e(LLDT, Ew)}, {anyRM, 3, xx, e(LTR, Ew)},
		{anyRM, 4, xx, e(VERR, Ew)}, {anyRM, 5, xx, e(VERW, Ew)},
	},
	7: {
		{inMem, 0, xx, e(SGDT, M)}, {inMem, 1, xx, e(SIDT, M)}, {inMem, 2, xx, e(LGDT, M)}, {inMem, 3, xx, e(LIDT, M)},
		{anyRM, 4, xx, e(SMSW, RvMw)}, {anyRM, 6, xx, e(LMSW, Ew)}, {inMem, 7, xx, e(INVLPG, M)},
		{exact, 0xc1, np, e(VMCALL)}, {exact, 0xca, np, e(CLAC)}, {exact, 0xcb, np, e(STAC)},
		{exact, 0xd0, np, e(XGETBV)}, {exact, 0xd1, np, e(XSETBV)}, {exact, 0xd9, np, e(VMCALL)},
		{exact, 0xf8, xx, e(SWAPGS, O64)}, {exact, 0xf9, xx, e(RDTSCP)}, {exact, 0xfc, np, e(CLZERO)},
	},
	8: each(Illegal, Illegal, Illegal, Illegal, BT, BTS, BTR, BTC),
	9: {
		{inMem, 1, xx, e(CMPXCHG8B, M, WNext)}, {inReg, 7, pF3, e(RDPID, Rn)},
		{inReg, 6, np, e(RDRAND, Rv)}, {inReg, 6, p66, e(RDRAND, Rv)}, {inReg, 7, np, e(RDSEED, Rv)}, {inReg, 7, p66, e(RDSEED, Rv)},
	},
	11: each(MOV),
	12: {{inReg, 2, np, e(PSRLW, Nq, Ib)}, {inReg, 2, p66, e(PSRLW, Hx, Ux, Ib, AVX)}, {inReg, 4, np, e(PSRAW, Nq, Ib)},
		{inReg, 4, p66, e(PSRAW, Hx, Ux, Ib, AVX)}, {inReg, 6, np, e(PSLLW, Nq, Ib)}, {inReg, 6, p66, e(PSLLW, Hx, Ux, Ib, AVX)}},
	13: {{inReg, 2, np, e(PSRLD, Nq, Ib)}, {inReg, 2, p66, e(PSRLD, Hx, Ux, Ib, AVX)}, {inReg, 4, np, e(PSRAD, Nq, Ib)},
		{inReg, 4, p66, e(PSRAD, Hx, Ux, Ib, AVX)}, {inReg, 6, np, e(PSLLD, Nq, Ib)}, {inReg, 6, p66, e(PSLLD, Hx, Ux, Ib, AVX)}},
	14: {{inReg, 2, np, e(PSRLQ, Nq, Ib)}, {inReg, 2, p66, e(PSRLQ, Hx, Ux, Ib, AVX)}, {inReg, 3, p66, e(PSRLDQ, Hx, Ux, Ib, AVX)},
		{inReg, 6, np, e(PSLLQ, Nq, Ib)}, {inReg, 6, p66, e(PSLLQ, Hx, Ux, Ib, AVX)}, {inReg, 7, p66, e(PSLLDQ, Hx, Ux, Ib, AVX)}},
	15: {
		{inMem, 0, np, e(FXSAVE, M)}, {inMem, 1, np, e(FXRSTOR, M)}, {inMem, 2, np, e(LDMXCSR, Md, AVX, L0)}, {inMem, 3, np, e(STMXCSR, Md, AVX, L0)},
		{inMem, 4, np, e(XSAVE, M)}, {inMem, 5, np, e(XRSTOR, M)}, {inMem, 6, np, e(XSAVEOPT, M)}, {inMem, 7, np, e(CLFLUSH, Mb)},
		{inMem, 6, p66, e(CLWB, Mb)}, {inMem, 7, p66, e(CLFLUSHOPT, Mb)},
		{inReg, 5, np, e(LFENCE)}, {inReg, 6, np, e(MFENCE)}, {inReg, 7, np, e(SFENCE)},
		{inReg, 0, pF3, e(RDFSBASE, Ry, O64)}, {inReg, 1, pF3, e(RDGSBASE, Ry, O64)},
		{inReg, 2, pF3, e(WRFSBASE, Ry, O64)}, {inReg, 3, pF3, e(WRGSBASE, Ry, O64)},
	},
	16: {
		{inMem, 0, xx, e(PREFETCH, M)}, {inMem, 1, xx, e(PREFETCH, M)}, {inMem, 2, xx, e(PREFETCH, M)}, {inMem, 3, xx, e(PREFETCH, M)},
		{anyRM, 0, xx, e(NOP)}, {anyRM, 1, xx, e(NOP)}, {anyRM, 2, xx, e(NOP)}, {anyRM, 3, xx, e(NOP)},
		{anyRM, 4, xx, e(NOP)}, {anyRM, 5, xx, e(NOP)}, {anyRM, 6, xx, e(NOP)}, {anyRM, 7, xx, e(NOP)},
	},
	17: each(Illegal, BLSR, BLSMSK, BLSI),
}

// lockable lists what takes LOCK, with a destination in memory.
var lockable = [NumOps]bool{ADD: true, OR: true, ADC: true, SBB: true, AND: true, SUB: true, XOR: true, NOT: true, NEG: true,
	INC: true, DEC: true, BTS: true, BTR: true, BTC: true, XCHG: true, XADD: true, CMPXCHG: true, CMPXCHG8B: true, CMPXCHG16B: true}
