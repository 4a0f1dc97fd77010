// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"math"
	"math/bits"

	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// writer translates one instruction.
type writer func(t *translator, in *isa.Inst)

// stays are integer instructions by which a trace is not left, but for their memory operands.
var stays [isa.NumOps]bool

// writers are the integer instructions that are translated; the others are the interpreter's.
var writers = func() (w [isa.NumOps]writer) {
	for _, op := range [...]isa.Op{
		isa.ADD, isa.OR, isa.ADC, isa.SBB, isa.AND, isa.SUB, isa.XOR, isa.CMP, isa.TEST, isa.INC, isa.DEC, isa.NOT, isa.NEG,
		isa.MUL, isa.IMUL, isa.MOV, isa.MOVZX, isa.MOVSX, isa.MOVSXD, isa.MOVBE, isa.XCHG, isa.XADD, isa.CMPXCHG,
		isa.CBW, isa.CWD, isa.BSWAP, isa.BT, isa.BTS, isa.BTR, isa.BTC, isa.TZCNT, isa.LZCNT, isa.POPCNT, isa.CRC32,
		isa.ADCX, isa.ADOX, isa.MULX, isa.ANDN, isa.BEXTR, isa.BLSR, isa.BLSMSK, isa.BLSI, isa.BZHI, isa.PDEP, isa.PEXT,
		isa.RORX, isa.SARX, isa.SHLX, isa.SHRX, isa.CLC, isa.STC, isa.CMC, isa.MOVNTI,
	} {
		w[op] = (*translator).plain
	}
	for _, op := range (isa.SETcc | isa.CMOVcc).Ops() {
		w[op] = (*translator).plain
	}
	for _, op := range isa.AnyShift.Ops() {
		w[op] = (*translator).shift
	}
	w[isa.LEA], w[isa.MOVZX] = (*translator).lea, (*translator).zeroExtend
	for op := range w {
		stays[op] = w[op] != nil
	}
	for _, op := range isa.Jcc.Ops() {
		w[op] = (*translator).branch
	}
	w[isa.JCXZ] = (*translator).branchCX
	for _, op := range [...]isa.Op{isa.NOP, isa.CLFLUSH, isa.LFENCE, isa.MFENCE, isa.SFENCE} {
		w[op] = func(*translator, *isa.Inst) {}
	}
	w[isa.PREFETCH] = (*translator).prefetch
	w[isa.STOS], w[isa.MOVS] = (*translator).strings, (*translator).strings
	w[isa.BSF], w[isa.BSR] = (*translator).bitScan, (*translator).bitScan
	w[isa.DIV], w[isa.IDIV] = (*translator).divide, (*translator).divide
	w[isa.LEAVE] = (*translator).leave
	w[isa.PUSH], w[isa.POP] = (*translator).push, (*translator).pop
	w[isa.JMP], w[isa.CALL], w[isa.RET] = (*translator).jump, (*translator).call, (*translator).ret
	return w
}()

// notCopied are the vector instructions that are the interpreter's: hosts differ in them, or they
// touch memory in their own way.
var notCopied = func() (n [isa.NumOps]bool) {
	for _, op := range [...]isa.Op{isa.MASKMOVQ, isa.MASKMOVDQU} {
		n[op] = true
	}
	return n
}()

// distant reports whether an instruction names a place nearly 2 GiB on, which from the beginning of the page is more than
// that.
func distant(in *isa.Inst) bool {
	by := int64(0)
	switch {
	case in.Flags&isa.Mem != 0 && in.Base == isa.RIP:
		by = int64(in.Disp)
	case in.ModRM == 0 && (in.Op == isa.JMP || in.Op == isa.CALL || in.Op.Is(isa.Jcc)):
		by = int64(in.Imm)
	}
	return int64(next(in))+by > math.MaxInt32
}

// copies reports whether an instruction is translated.
func (t *translator) copies(in *isa.Inst) bool {
	if distant(in) || t.word == shortWord && !t.copiesCompat(in) {
		return false
	}
	if s := systemOf(in); s != nil {
		return s.fits(t, in)
	}
	if in.Flags&isa.Mem != 0 && (in.ModRM == 0 && (t.word == longWord || !isDirect(in)) || in.Width == 0 && in.Op != isa.LEA && in.Op != isa.NOP && in.Op != isa.PREFETCH) {
		return false // its address is in the instruction, or it knows how much it accesses
	}
	if in.Op.Is(isa.SIMD) {
		if t.wide != 0 && in.Flags&isa.VEX != 0 && t.recipeOf(in) != nil {
			return false // its temps are longer than what is kept
		}
		return t.vectors && !notCopied[in.Op] && (!t.trapping || !in.Op.Is(isa.SIMDFloat) || t.tries(in)) && (!onMMX(in) || t.copiesMMX(in)) && t.encodes(in)
	}
	if writers[in.Op] == nil {
		return false
	}
	memory := in.Flags&isa.Mem != 0
	switch in.Op {
	case isa.NOP, isa.PREFETCH, isa.CLFLUSH:
		return true
	case isa.STOS, isa.MOVS:
		return in.Flags&(isa.Rep|isa.Repne) != 0 && in.Flags&isa.SegOver == 0 && int32(in.Addr) == t.word
	case isa.BT, isa.BTS, isa.BTR, isa.BTC: // a bit number in a register may lie in other memory
		if memory && in.Args[1] != isa.Ib {
			return false
		}
	case isa.LEA:
		return in.Size >= 4
	case isa.MOVZX:
		return in.Size >= 4 || t.encodes(in)
	case isa.PUSH, isa.POP, isa.CALL, isa.RET, isa.JMP, isa.LEAVE:
		return int32(in.Size) == t.word
	case isa.DIV:
		return memory || in.RM < isa.AH
	case isa.IDIV, isa.BSF, isa.BSR:
		return in.Size >= 4
	case isa.SHLD, isa.SHRD:
		if in.Size < 4 {
			return false
		}
	case isa.RCL, isa.RCR, isa.SHL, isa.SHR, isa.SAR:
		if n, ok := count(in); in.Size < 4 && (ok && n >= 8*in.Size || !ok && in.Op.Is(isa.Rotate)) {
			return false // flags of their own
		}
	}
	return t.encodes(in)
}

// encodes reports whether copy can write an instruction: AH to BH exist only without REX.
func (t *translator) encodes(in *isa.Inst) bool {
	f := in.General()
	high, rex := false, false
	for _, r := range [...]struct {
		uses bool
		n    uint8
	}{{f.Reg, in.Reg}, {f.RM, in.RM}} {
		if !r.uses {
			continue
		}
		if r.n >= isa.AH {
			high = true
		} else {
			rex = rex || homes[r.n] >= amd64.R8
		}
	}
	return !high || !rex && in.Flags&isa.REX == 0
}

// writerOf is what translates an instruction, if anything does.
func writerOf(in *isa.Inst) writer {
	if s := systemOf(in); s != nil {
		return s.write
	}
	if onMMX(in) {
		return (*translator).floating
	}
	if in.Op.Is(isa.SIMDFloat) {
		return (*translator).arithmetic
	}
	if in.Op.Is(isa.SIMD) {
		return (*translator).plain
	}
	return writers[in.Op]
}

// plain copies an instruction with its operands and says what became of the flags.
func (t *translator) plain(in *isa.Inst) { t.copied(in, t.kinds[in.Pattern].effects) }

func (t *translator) copied(in *isa.Inst, e isa.Effects) {
	first := len(t.asides)
	if in.Flags&isa.Mem != 0 {
		k := &t.kinds[in.Pattern]
		t.reach(in, access{size: in.Width, store: k.stores, aligned: k.aligned, masked: masked(in)})
	}
	changed := (e.Writes | e.Undefined) & isa.Arithmetic
	if changed != 0 && changed != isa.Arithmetic {
		if !t.unseen(t.now + 1) {
			t.restore()
		}
	} else if reads := e.Reads & isa.Arithmetic; reads != 0 {
		t.restoreFor(reads)
	}
	kept := changed == isa.Arithmetic && t.plan(in)
	t.operation(in)
	if in.Op.Is(isa.SIMD) && in.Writes() {
		for i := first; i < len(t.asides); i++ {
			t.asides[i].done = int32(t.here())
		}
	}
	if changed != 0 {
		t.flags = flags{host: true, undefined: t.flags.undefined&^changed | e.Undefined, by: int16(t.now), kept: kept}
		if hostClears(in.Op) {
			t.flags.undefined = 0
		}
	}
}

// zeroExtend is MOVZX. AH to BH beside a register that needs REX, as AES by tables has them, take a detour.
func (t *translator) zeroExtend(in *isa.Inst) {
	if t.encodes(in) {
		t.plain(in)
		return
	}
	t.bytes(0xc4, 0x63, 0xfb, 0xf0, 0xd0|(in.RM-isa.AH), 8) // rorx t1, register, 8
	t.bytes(0x45, 0x0f, 0xb6, 0xd2)                         // movzx t1, its lowest byte
	t.set(in.Reg, amd64.S64, t1)
}

// reach finds the memory operand for operation. One beside AH to BH can have no register that
// needs REX.
func (t *translator) reach(in *isa.Inst, a access) {
	t.mem = t.operand(in, a)
	if t.mem.Index >= amd64.R8 && in.Reg >= isa.AH && in.General().Reg {
		t.Lea(amd64.S64, t0, t.mem)
		t.mem, t.held = amd64.At(t0, 0), held{}
	}
}

// masked reports whether an instruction may leave out elements of its memory operand.
func masked(in *isa.Inst) bool {
	return in.Flags&isa.Masked != 0 || in.Op.Is(isa.MaskedMove)
}

// aligned reports whether a memory operand must be (SDM vol. 1, 14.9).
func aligned(in *isa.Inst) bool {
	switch in.Op {
	case isa.MOVAPS, isa.MOVAPD, isa.MOVDQA, isa.MOVNTPS, isa.MOVNTPD, isa.MOVNTDQ, isa.MOVNTDQA, isa.CMPXCHG16B, isa.WIDEMOVE:
		return true
	case isa.MOVUPS, isa.MOVUPD, isa.MOVDQU, isa.LDDQU, isa.PCMPESTRI, isa.PCMPESTRM, isa.PCMPISTRI, isa.PCMPISTRM:
		return false
	}
	return in.Op.Is(isa.SIMD) && in.Flags&isa.VEX == 0 && in.Width == 16
}

// operation writes the instruction itself, with those registers that are in the Frame loaded
// before and stored after it.
func (t *translator) operation(in *isa.Inst) {
	k := &t.kinds[in.Pattern]
	if r := t.recipeOf(in); r != nil {
		t.compose(r, in, at(tempsAt), func() amd64.Mem { return t.mem })
		return
	}
	o := operands{reg: amd64.Reg(in.Reg), rm: amd64.Reg(in.RM), v: amd64.Reg(in.V)}
	if k.memory != 0 {
		o.mem = &t.mem
	}
	if k.general.Reg && in.Reg < isa.AH {
		o.reg = homes[in.Reg]
	}
	if k.general.RM && in.RM < isa.AH {
		o.rm = homes[in.RM]
	}
	if k.general.V {
		o.v = homes[in.V]
	}
	if (o.reg|o.rm|o.v)&inFrame == 0 {
		t.copy(in, k, o)
		return
	}
	free := []amd64.Reg{t1, t2, t0} // memory has t0, and leaves two registers at most
	var temps [16]amd64.Reg         // of the guest's registers, 0 for none
	var used uint16
	u := t.uses[t.now]
	for _, r := range [...]struct {
		guest uint8
		host  *amd64.Reg
	}{{in.RM, &o.rm}, {in.Reg, &o.reg}, {in.V, &o.v}} {
		if *r.host&inFrame == 0 {
			continue
		}
		if temps[r.guest&15] == 0 {
			if free[0] == t0 {
				t.held = held{}
			}
			temps[r.guest&15], free = free[0], free[1:]
			if used |= 1 << r.guest; u.reads>>r.guest&1 != 0 {
				t.Load(amd64.S64, temps[r.guest&15], home(*r.host))
			}
		}
		*r.host = temps[r.guest&15]
	}
	t.copy(in, k, o)
	for rest := used & u.writes; rest != 0; rest &= rest - 1 {
		guest := bits.TrailingZeros16(rest)
		t.Store(amd64.S64, home(homes[guest]), temps[guest])
	}
}

// lea computes an address, which has no segment here.
func (t *translator) lea(in *isa.Inst) {
	size := amd64.S64
	if in.Size == 4 {
		size = amd64.S32
	}
	if in.Base >= 16 || in.Addr == 4 {
		t.address(in)
		t.set(in.Reg, size, t0)
		return
	}
	m := amd64.Mem{Base: t.read(in.Base, t1), Disp: in.Disp}
	if in.Index != isa.None {
		m.Index, m.Scale = t.read(in.Index, t2), 1<<in.Scale
	}
	to := homes[in.Reg]
	if to&inFrame == 0 {
		t.Lea(size, to, m)
		return
	}
	t.Lea(size, t1, m)
	t.Store(amd64.S64, home(to), t1)
}

// set gives a register of the guest a value.
func (t *translator) set(guest uint8, size amd64.Size, from amd64.Reg) {
	r := homes[guest]
	if r&inFrame == 0 {
		t.Mov(size, r, from)
		return
	}
	if size == amd64.S32 {
		t.Mov(size, from, from)
	}
	t.Store(amd64.S64, home(r), from)
}

// prefetch names what is at the first place in the TLB that the page would have. If that is another one's it brings the wrong
// bytes near, which nobody notices.
func (t *translator) prefetch(in *isa.Inst) {
	if in.Seg == isa.FS || in.Seg == isa.GS {
		return
	}
	t.clobber()
	t.address(in)
	t.place(t0, false, 0)
	t.Load(amd64.S64, t1, t1entry(t.array(false)+8))
	t.mem = amd64.Mem{Base: t0, Index: t1, Scale: 1}
	t.operation(in)
}

// bitScan leaves its destination as it is if there is no bit: hosts differ in that.
func (t *translator) bitScan(in *isa.Inst) {
	size := amd64.S64
	if in.Size == 4 {
		size = amd64.S32
	}
	if in.Flags&isa.Mem != 0 {
		t.reach(in, access{size: in.Width})
		t.clobber()
		t.MI(amd64.CMP, size, t.mem, 0)
	} else {
		t.clobber()
		r := t.read(in.RM, t1)
		t.Test(size, r, r)
	}
	none := t.NewLabel()
	t.JccShort(amd64.E, none)
	t.operation(in)
	t.Bind(none)
	t.flags = flags{host: true, undefined: isa.Arithmetic &^ isa.ZF, by: int16(t.now)}
}

// divide leaves to the interpreter what may fault: a quotient that is too large. So it does
// with some that are not, where the upper half of the dividend is no mere sign.
func (t *translator) divide(in *isa.Inst) {
	size := sizes[in.Size]
	if in.Flags&isa.Mem != 0 {
		t.Load(size, t2, t.operand(in, access{size: in.Width}))
		t.clobber()
	} else {
		t.clobber()
		t.Mov(size, t2, t.read(in.RM, t2))
	}
	interpret := Site{Reason: core.Interpret}
	if in.Op == isa.DIV {
		upper := amd64.RDX
		if size == amd64.S8 { // it is AH
			upper = t1
			t.Mov(amd64.S64, t1, amd64.RAX)
			t.ShiftI(amd64.SHR, amd64.S32, t1, 8)
		}
		t.RR(amd64.CMP, size, upper, t2)
		t.leaveIf(amd64.AE, interpret)
		t.Unary(amd64.DIV, size, t2)
	} else {
		t.Mov(size, t1, amd64.RAX)
		t.ShiftI(amd64.SAR, size, t1, 8*in.Size-1)
		t.RR(amd64.CMP, size, t1, amd64.RDX)
		t.leaveIf(amd64.NE, interpret)
		t.Lea(size, t1, amd64.At(t2, 1))
		t.RI(amd64.CMP, size, t1, 1) // 0 and -1 divide nothing
		t.leaveIf(amd64.BE, interpret)
		t.Unary(amd64.IDIV, size, t2)
	}
	t.StoreImm(amd64.S16, at(flagsAt), 0) // all undefined
	t.flags = flags{saved: true}
}
