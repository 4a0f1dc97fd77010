// SPDX-License-Identifier: Apache-2.0

package isa

// Flags of RFLAGS that instructions read and write.
const (
	CF = 1 << 0
	PF = 1 << 2
	AF = 1 << 4
	ZF = 1 << 6
	SF = 1 << 7
	DF = 1 << 10
	OF = 1 << 11

	Arithmetic = CF | PF | AF | ZF | SF | OF
)

// Effects are the flags that an instruction reads, gives a defined value, and leaves
// undefined, which for this guest means 0 (SDM vol. 1, appendix A).
//
// Shifts and rotations by 0 write none. By more than 1 they leave OF undefined too.
type Effects struct{ Reads, Writes, Undefined uint16 }

// Effects returns what the Op does to the flags.
func (op Op) Effects() Effects { return effects[op] }

// conditions are the flags that a condition reads, by its code without the lowest bit.
var conditions = [8]uint16{OF, CF, ZF, CF | ZF, SF, PF, SF | OF, ZF | SF | OF}

var effects = func() (t [NumOps]Effects) {
	const logic = Arithmetic &^ AF
	for _, l := range [...]struct {
		Effects
		ops []Op
	}{
		{Effects{0, Arithmetic, 0}, []Op{ADD, SUB, CMP, NEG, XADD, CMPXCHG, POPCNT, COMISS, COMISD, UCOMISS, UCOMISD, PTEST,
			VTESTPS, VTESTPD, WIDETEST, PCMPESTRM, PCMPESTRI, PCMPISTRM, PCMPISTRI, FCOMI, FCOMIP, FUCOMI, FUCOMIP}},
		{Effects{0, Arithmetic, 0}, []Op{RDRAND, RDSEED}},
		{Effects{CF, Arithmetic, 0}, []Op{ADC, SBB}},
		{Effects{0, logic, AF}, []Op{AND, OR, XOR, TEST}},
		{Effects{0, Arithmetic &^ CF, 0}, []Op{INC, DEC}},
		{Effects{0, logic, AF}, []Op{SHL, SHR, SAR, SHLD, SHRD}},
		{Effects{0, CF | OF, 0}, []Op{ROL, ROR}},
		{Effects{CF, CF | OF, 0}, []Op{RCL, RCR}},
		{Effects{0, CF | OF, SF | ZF | AF | PF}, []Op{MUL, IMUL}},
		{Effects{0, 0, Arithmetic}, []Op{DIV, IDIV}},
		{Effects{0, CF, OF | SF | AF | PF}, []Op{BT, BTS, BTR, BTC}},
		{Effects{0, ZF, Arithmetic &^ ZF}, []Op{BSF, BSR}},
		{Effects{0, CF | ZF, OF | SF | AF | PF}, []Op{TZCNT, LZCNT}},
		{Effects{0, SF | ZF | CF | OF, AF | PF}, []Op{ANDN, BLSI, BLSR, BLSMSK, BZHI}},
		{Effects{0, ZF | CF | OF, SF | AF | PF}, []Op{BEXTR}},
		{Effects{CF, CF, 0}, []Op{ADCX, CMC}},
		{Effects{OF, OF, 0}, []Op{ADOX}},
		{Effects{CF | AF, Arithmetic &^ OF, OF}, []Op{DAA, DAS}},
		{Effects{AF, AF | CF, OF | SF | ZF | PF}, []Op{AAA, AAS}},
		{Effects{0, SF | ZF | PF, OF | AF | CF}, []Op{AAM, AAD}},
		{Effects{0, ZF, 0}, []Op{CMPXCHG8B, CMPXCHG16B, LAR, LSL, VERR, VERW, ARPL}},
		{Effects{0, Arithmetic &^ OF, 0}, []Op{SAHF}},
		{Effects{Arithmetic &^ OF, 0, 0}, []Op{LAHF}},
		{Effects{0, CF, 0}, []Op{CLC, STC}},
		{Effects{0, DF, 0}, []Op{CLD, STD}},
		{Effects{DF, 0, 0}, []Op{MOVS, STOS, LODS, INS, OUTS}},
		{Effects{DF, Arithmetic, 0}, []Op{CMPS, SCAS}},
		{Effects{CF, 0, 0}, []Op{SALC, FCMOVB, FCMOVNB}},
		{Effects{ZF, 0, 0}, []Op{LOOPE, LOOPNE, FCMOVE, FCMOVNE}},
		{Effects{CF | ZF, 0, 0}, []Op{FCMOVBE, FCMOVNBE}},
		{Effects{PF, 0, 0}, []Op{FCMOVU, FCMOVNU}},
		{Effects{OF, 0, 0}, []Op{INTO}},
		{Effects{Arithmetic | DF, 0, 0}, []Op{PUSHF, INT, INT3, INT1, SYSCALL}},
		{Effects{0, Arithmetic | DF, 0}, []Op{POPF, IRET, SYSRET}},
	} {
		for _, op := range l.ops {
			t[op] = l.Effects
		}
	}
	for i := range Op(16) {
		t[JO+i].Reads, t[SETO+i].Reads, t[CMOVO+i].Reads = conditions[i/2], conditions[i/2], conditions[i/2]
	}
	return t
}()

// Writes reports whether the memory operand is stored to.
func (i *Inst) Writes() bool { return facts[i.Args[0]].memory() && !onlyReads[i.Op] }

// onlyReads are the instructions without vectors that leave their first operand as it is: of the x87 unit's, all that don't store.
var onlyReads = func() (t [NumOps]bool) {
	for _, op := range X87.Ops() {
		t[op] = true
	}
	for _, op := range [...]Op{FST, FSTP, FIST, FISTP, FISTTP, FBSTP, FNSTENV, FNSAVE, FNSTCW, FNSTSW} {
		t[op] = false
	}
	for _, op := range [...]Op{CMP, TEST, PUSH, BT, CALL, JMP, CALLF, JMPF, MUL, IMUL, DIV, IDIV, LGDT, LIDT, LLDT, LTR, LMSW, VERR, VERW,
		INVLPG, PREFETCH, CLFLUSH, CLFLUSHOPT, CLWB, LDMXCSR, FXRSTOR, XRSTOR, NOP} {
		t[op] = true
	}
	return t
}()
