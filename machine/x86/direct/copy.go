// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// copy writes an instruction as it is, but for its operands. Rare ones are always written anew: hosts need not agree on idle prefixes.
func (t *translator) copy(in *inst) {
	m := t.reach(in)
	switch {
	case t.Synthesizes(&in.Inst):
		t.Synthesize(&in.Inst, at(keptAt), func() amd64.Mem { return t.prefixed(m) })
	case in.Pattern < isa.NumPatterns && in.Flags&isa.Mem == 0 && t.seating == 0 && (in.reads|in.writes)&^ownSeats == 0:
		t.Bytes(t.bytesAt(in.off)[:in.Len]...)
	default:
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
	if in.faultsLoosely() {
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
	if t.Copy(&in.Inst, &in.form.Form, t.bytesAt(in.off), emit.Operands{Reg: hosts[0], RM: hosts[1], V: hosts[2], Mem: mem}); away == 0 {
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
	return in.Op.Is(isa.Computation | isa.Division | isa.Move | isa.CMOVcc)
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
