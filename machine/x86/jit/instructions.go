// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"math"
	"math/bits"

	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// writer translates one instruction.
type writer func(t *translator, in *isa.Inst)

// stays are integer instructions by which a trace is not left, but for their memory operands.
var stays [isa.NumOps]bool

// writers are the integer instructions that are translated; the others are the interpreter's.
var writers = func() (w [isa.NumOps]writer) {
	for op := range isa.NumOps {
		if emit.IsCopiedInteger(op) {
			w[op] = (*translator).plain
		}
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
	if !t.Supports(in, t.code[in.Off:]) {
		return false
	}
	switch in.Op {
	case isa.NOP, isa.PREFETCH, isa.CLFLUSH:
		return true
	case isa.MOVZX:
		return in.Size >= 4 || t.encodes(in)
	case isa.DIV:
		return in.Flags&isa.Mem != 0 || in.RM < isa.AH
	}
	if in.Op.Is(isa.SIMD) && (!t.vectors || t.trapping && in.Op.Is(isa.SIMDFloat) && !t.tries(in)) {
		return false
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
	if emit.UsesMMX(in) {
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
		t.reach(in, access{size: in.Width, store: k.stores, aligned: k.aligned, masked: emit.IsMasked(in)})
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
			t.asides[i].done = int32(t.Here())
		}
	}
	if changed != 0 {
		t.flags = flags{host: true, undefined: t.flags.undefined&^changed | e.Undefined, by: int16(t.now), kept: kept}
		if emit.HostClearsAF(in.Op) {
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
	t.Rorx(amd64.S64, t1, amd64.Reg(in.RM-isa.AH), 8)
	t.MovZX(amd64.S8, t1, t1)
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

// operation writes the instruction itself, with those registers that are in the Frame loaded
// before and stored after it.
func (t *translator) operation(in *isa.Inst) {
	k := &t.kinds[in.Pattern]
	if t.Synthesizes(in) {
		t.Synthesize(in, at(tempsAt), func() amd64.Mem { return t.mem })
		return
	}
	o := emit.Operands{Reg: amd64.Reg(in.Reg), RM: amd64.Reg(in.RM), V: amd64.Reg(in.V)}
	if k.memory != 0 {
		o.Mem = &t.mem
	}
	if k.General.Reg && in.Reg < isa.AH {
		o.Reg = homes[in.Reg]
	}
	if k.General.RM && in.RM < isa.AH {
		o.RM = homes[in.RM]
	}
	if k.General.V {
		o.V = homes[in.V]
	}
	if (o.Reg|o.RM|o.V)&inFrame == 0 {
		t.Copy(in, &k.Form, t.code[in.Off:], o)
		return
	}
	free := []amd64.Reg{t1, t2, t0} // memory has t0, and leaves two registers at most
	var temps [16]amd64.Reg         // of the guest's registers, 0 for none
	var used uint16
	u := t.uses[t.now]
	for _, r := range [...]struct {
		guest uint8
		host  *amd64.Reg
	}{{in.RM, &o.RM}, {in.Reg, &o.Reg}, {in.V, &o.V}} {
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
	t.Copy(in, &k.Form, t.code[in.Off:], o)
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
