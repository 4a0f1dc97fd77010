// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// isCopied reports whether an instruction is translated.
func (in *inst) isCopied() bool {
	memory := in.Flags&isa.Mem != 0
	if in.form == nil || memory && (in.Seg == isa.GS || in.Base == isa.RIP && !isWithin(in.Disp, 1<<31-2*pageSize)) {
		return false
	}
	switch in.Op {
	case isa.FNSTCW, isa.FLDCW, isa.FWAIT, isa.STMXCSR, isa.CLD, isa.RDTSC, isa.RDTSCP:
		return true
	case isa.XCHG, isa.XADD, isa.CMPXCHG:
		return in.Reg < isa.AH && in.RM < isa.AH
	case isa.MOVSXD:
		return in.Size >= 4 // hosts differ in how much they load
	case isa.POP:
		return !memory && in.RM != isa.RSP
	case isa.RET:
		return in.Imm <= 120
	case isa.JCXZ:
		return in.Addr == 8
	}
	if in.isBranch() || in.Op == isa.JMP || in.Op == isa.CALL {
		return isWithin(int64(in.Imm), 1<<31-2*pageSize)
	}
	return !in.form.Special && (in.Seg != isa.FS || !in.hashesMemory())
}

// instruction translates one.
func (t *translator) instruction(in *inst) {
	if t.release(); t.undefined != 0 {
		t.flagsBefore(in)
	}
	switch {
	case in.isBranch():
		t.branch(in)
	case in.Op == isa.JMP:
		t.jump(in)
	case in.Op == isa.CALL:
		t.call(in)
	case in.Op == isa.RET:
		t.ret(in)
	case in.Op == isa.PUSH:
		t.push(in)
	case in.Op == isa.POP:
		t.pop(in)
	default:
		if (in.reads|in.writes)>>isa.RSP&1 != 0 {
			t.settleStack()
		}
		t.compute(in)
		t.flagsAfter(in)
		if t.step(); in.writes != 0 {
			t.passed(in.writes, in.nearby())
		}
		if t.onStack>>isa.RSP&1 == 0 {
			t.checkStack(in.next())
		}
	}
}

// compute translates an instruction behind which the next one follows.
func (t *translator) compute(in *inst) {
	switch in.Op {
	case isa.NOP, isa.CLFLUSH, isa.LFENCE, isa.MFENCE, isa.SFENCE, isa.CLD:
	case isa.LEA:
		t.loadAddress(in)
	case isa.MOV:
		t.move(in)
	case isa.LEAVE:
		t.leaveFrame(in)
	case isa.MOVS, isa.STOS:
		t.repeat(in)
	case isa.BSF, isa.BSR:
		t.scan(in)
	case isa.PCMPESTRI, isa.PCMPISTRI:
		t.copy(in)
		t.write(isa.RCX, t.clobber(t0))
	case isa.RDTSC, isa.RDTSCP:
		t.readTime(in)
	case isa.FWAIT:
		t.lend(in)
	case isa.FNSTCW:
		t.storeControl(in)
	case isa.FLDCW:
		t.loadControl(in)
	default:
		if in.byCL {
			t.shift(in)
			return
		}
		if in.form.Unit {
			t.lend(in)
		} else if in.hashesMemory() {
			t.checkAligned(in)
		}
		t.copy(in)
	}
}

// copy writes an instruction as it is, but for its operands.
func (t *translator) copy(in *inst) {
	m := t.reach(in)
	if in.Flags&isa.Mem == 0 && t.seating == 0 && (in.reads|in.writes)&^ownSeats == 0 {
		t.Code = append(t.Code, t.bytesAt(in.off)[:in.Len]...)
	} else {
		t.operation(in, m)
	}
}

// reach makes a site of an instruction that may fault, and returns its memory operand if it has one.
func (t *translator) reach(in *inst) (m operand) {
	if in.Flags&isa.Mem == 0 {
		if in.Op == isa.DIV || in.Op == isa.IDIV {
			t.mark(access, in.off)
		}
		return m
	}
	t.mark(access, in.off)
	m = t.operand(in)
	if in.Op >= isa.ROL && in.Op <= isa.SHRD && (in.byCL || in.effects == isa.Effects{}) ||
		in.Op >= isa.VMASKMOVPS && in.Op <= isa.VPMASKMOVQ || in.form.Unit && (in.Op >= isa.MOVUPS || in.Width > 8 && in.Writes()) {
		return t.probed(in, m)
	}
	return m
}

// operation writes the instruction itself. Registers at home, and AH to BH, go through temps.
func (t *translator) operation(in *inst, m operand) {
	guests, hosts := [3]uint8{in.Reg, in.RM, in.V}, [3]amd64.Reg{}
	away := 0 // the fields with such, a bit each
	for i, f := range &in.form.Fields {
		if hosts[i] = amd64.Reg(guests[i]); f.Reads || f.Writes {
			if hosts[i] = t.seat(guests[i]); hosts[i] == atHome || guests[i] >= isa.AH {
				away |= 1 << i
			}
		}
	}
	memory := in.Flags&isa.Mem != 0
	if away&2 != 0 && t.staysHome(in) {
		m.Mem, memory, away = home(in.RM), true, away&^2
	}
	for i := 0; away>>i != 0; i++ {
		if away>>i&1 != 0 && in.form.Fields[i].Reads {
			if memory && t.allBusy() {
				m = t.sparing(m)
			}
			hosts[i] = t.readField(guests[i])
		}
	}
	for i := 0; away>>i != 0; i++ {
		if away>>i&1 != 0 && !in.form.Fields[i].Reads {
			hosts[i] = t.result(guests[i])
		}
	}
	var mem *amd64.Mem
	if t.prefixed(m); memory {
		mem = &m.Mem
	}
	if t.Copy(&in.Inst, t.bytesAt(in.off), &hosts, mem); away == 0 {
		return
	}
	for _, i := range [...]int{2, 0, 1} { // the last one counts where two are the same
		if away>>i&1 != 0 && in.form.Fields[i].Writes {
			t.writeField(guests[i], t.clobber(hosts[i]))
		}
	}
}

// staysHome reports whether an instruction can have a register at home as its memory operand.
func (t *translator) staysHome(in *inst) bool {
	if in.RM >= isa.AH || in.ModRM == 0 || in.RM == in.Reg || in.form.Fields[1].Writes && in.Size != 8 ||
		(t.holds[0].value|t.holds[1].value)>>in.RM&1 != 0 {
		return false
	}
	return in.Op <= isa.TEST || in.Op >= isa.INC && in.Op <= isa.MOVSXD || in.Op >= isa.CMOVO && in.Op <= isa.CMOVG
}

// readField is read, and writeField write, of a register that may be one of AH to BH: that is rotated to the low byte of a temp.
func (t *translator) readField(guest uint8) amd64.Reg {
	if guest < isa.AH {
		r := t.read(guest)
		t.holds[tempIndex(r)].value = 1 << guest // it may be changed: another operand needs its own
		return r
	}
	r := t.take(holding{})
	t.readTo(r, guest-isa.AH)
	t.Rorx(amd64.S64, r, r, 8)
	return r
}

func (t *translator) writeField(guest uint8, temp amd64.Reg) {
	if guest >= isa.AH {
		t.Rorx(amd64.S64, temp, temp, 56)
	}
	t.write(guest&15, temp)
}

// move has less to do than others for a register at home.
func (t *translator) move(in *inst) {
	if in.Flags&isa.Mem != 0 || in.Size != 8 || in.Args[0] != isa.Gv && in.Args[1] != isa.Gv {
		t.copy(in)
		return
	}
	to, from := in.RM, in.Reg
	if in.Args[0] == isa.Gv {
		to, from = from, to
	}
	if t.seat(from) == atHome && t.seat(to) != atHome {
		t.Load(amd64.S64, t.seat(to), home(from))
	} else {
		t.write(to, t.read(from))
	}
}

func (t *translator) loadAddress(in *inst) {
	m := t.address(in)
	t.release()
	to := t.result(in.Reg)
	t.lea(sizes[min(in.Size, in.Addr)], to, m)
	t.write(in.Reg, to)
}

// shift is one by CL, which is t0's.
func (t *translator) shift(in *inst) {
	if in.Size < 4 && in.Op >= isa.SHL { // by more than there is: the interpreter knows the flags
		t.readTo(t0, isa.RCX)
		t.MovZX(amd64.S8, t0, t0)
		t.leaveUnlessBelow(2+in.Size, in.off)
	}
	m := t.reach(in)
	if in.Op >= isa.SHLD && t.seat(in.Reg) == atHome && (in.Flags&isa.Mem != 0 || t.seat(in.RM) == atHome) {
		t.leave(interpreted, in.off) // it would take three temps
		return
	}
	t.readTo(t.use(0), isa.RCX)
	t.operation(in, m)
	if !t.unseen() {
		t.Store(amd64.S32, at(countAt), t0)
	}
}

// leaveUnlessBelow leaves an instruction to the interpreter if t0 has more than so many bits.
func (t *translator) leaveUnlessBelow(bits uint8, off int32) {
	t.MovImmKeep(t.clobber(t1), uint64(bits))
	t.Shrx(amd64.S64, t0, t0, t1)
	t.leaveUnlessZero(interpreted, off)
}

// scan leaves its destination as it is if there is no bit: hosts differ in that.
func (t *translator) scan(in *inst) {
	if m := t.reach(in); in.Flags&isa.Mem != 0 {
		t.Load(sizes[in.Size], t.clobber(t0), t.prefixed(m))
	} else {
		t.readTo(t0, in.RM)
	}
	t.release()
	t.Copy(&in.Inst, t.bytesAt(in.off), &[3]amd64.Reg{t.use(0), t0}, nil)
	to := t.read(in.Reg)
	if t.Cmov(amd64.NE, amd64.S64, to, t0); isTemp(to) {
		t.write(in.Reg, t.clobber(to))
	}
}

// readTime is RDTSC and RDTSCP.
func (t *translator) readTime(in *inst) {
	t.owe(0)
	t.saveFlags()
	t.Load(amd64.S64, t.clobber(t1), at(sharedAt))
	t.Load(amd64.S64, amd64.RAX, at(endAt))
	t.RR(amd64.SUB, amd64.S64, amd64.RAX, steps)
	t.Time()
	t.Store(amd64.S64, at(spillAt), amd64.RAX)
	if t.restoreFlags(); in.Op == isa.RDTSCP {
		t.Load(amd64.S32, t1, at(auxAt))
		t.write(isa.RCX, t1)
	}
}

// repeat copies REP MOVS and REP STOS that are one step. If one faults, the interpreter does the rest of that step.
func (t *translator) repeat(in *inst) {
	if t.reseat(0); in.Op == isa.MOVS {
		t.checkApart(in)
	}
	t.readTo(t0, isa.RCX)
	t.leaveUnlessBelow(12, in.off)
	t.mark(access, in.off)
	if t.distance(t1, amd64.RDI); in.Op == isa.MOVS {
		t.distance(t0, amd64.RSI)
	}
	pointers := [...]amd64.Reg{amd64.RSI, amd64.RDI}
	for i, r := range pointers {
		t.Store(amd64.S64, at(spillAt+8*int32(i)), tempRegs[i])
		t.Lea(amd64.S64, r, sum(r, tempRegs[i], 0))
	}
	t.readTo(t0, isa.RCX)
	t.mark(repeated, in.off)
	t.bytes(t.bytesAt(in.off)[:in.Len]...)
	t.write(isa.RCX, t0)
	for i, r := range pointers {
		t.Load(amd64.S64, t0, at(spillAt+8*int32(i)))
		t.Unary(amd64.NOT, amd64.S64, t0)
		t.Lea(amd64.S64, r, sum(r, t0, 1))
	}
}

// checkApart leaves if RDI is just behind RSI, were both in one page: they may be, by two addresses, and the host would not know.
func (t *translator) checkApart(in *inst) {
	t.Mov(amd64.S32, t0, amd64.RSI)
	t.Unary(amd64.NOT, amd64.S32, t0)
	t.Lea(amd64.S32, t0, sum(t0, amd64.RDI, 0))
	t.Rorx(amd64.S32, t0, t0, 8)
	t.lowNibble()
	t.bytes(opJRCXZ, 2, opShort, jumpLen)
	t.leave(interpreted, in.off)
}
