// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// A Copier is what package direct has in common with this one: which instructions of 64-bit programs the host executes as the guest
// does, and how they are written with other operands.
type Copier struct {
	*amd64.Asm
	t *translator
}

// MaxCopied is how many instructions may be decoded before they are copied.
const MaxCopied = maxRound

// Copier returns one that appends to code. It serves until the Cache translates again.
func (c *Cache) Copier(code []byte) Copier {
	t := &c.tr
	t.Reset()
	t.origin, t.Code = c.used, code
	t.vectors, t.user, t.trapping, t.word = true, true, false, longWord
	return Copier{&t.Asm, t}
}

// Form is what an instruction does, whatever its registers and numbers are.
type Form struct {
	Fields  [3]Field // ModRM.reg, ModRM.rm and VEX.vvvv
	Unit    bool     // it computes with the x87 unit
	Special bool     // to copy it is not enough
}

// Field says what is done with a general register that an instruction names. Nothing is, where it names something else.
type Field struct{ Reads, Writes bool }

func (k *kind) learnForm(in *isa.Inst) {
	s := systemOf(in)
	k.form.Unit = onMMX(in) || s != nil && s.with == ofX87
	k.form.Special = s != nil && !k.form.Unit
	for i, f := range k.fields {
		k.form.Fields[i] = Field{f.reads != 0, f.writes != 0}
	}
}

// Decode decodes an instruction that the guest has, and reports whether b has all of it.
func (c Copier) Decode(in *isa.Inst, b []byte) bool { return c.t.decode(in, b) }

// Learn tells of the n-th instruction, whose bytes are b: its Form, or nil if it is the interpreter's, and the general registers that it uses.
// AH to BH, and places that are nearly 2 GiB away, are the caller's affair.
func (c Copier) Learn(in *isa.Inst, n int, b []byte) (f *Form, reads, writes uint16) {
	k := c.t.kinds.of(in, n, b)
	if *c.t.answerFor(k) != yes {
		low := *in
		low.Reg, low.RM, c.t.code = in.Reg&15, in.RM&15, b
		if !c.t.copiesKind(k, &low) {
			return nil, 0, 0
		}
	}
	u := k.usesOf(in)
	return &k.form, u.reads, u.writes
}

// Copy writes an instruction with the host's registers for its Fields, and memory in the place of ModRM.rm unless that is nil.
func (c Copier) Copy(in *isa.Inst, b []byte, fields *[3]amd64.Reg, mem *amd64.Mem) {
	c.t.code = b
	c.t.copy(in, &c.t.kinds[in.Pattern], operands{fields[0], fields[1], fields[2], mem})
}

// Composes reports whether an instruction is for Compose, and not for Copy.
func (c Copier) Composes(in *isa.Inst) bool { return c.t.recipeOf(in) != nil }

// Compose writes it, with the place of a Kept. The operand is asked for if it is in memory, right before it is loaded.
func (c Copier) Compose(in *isa.Inst, kept amd64.Mem, operand func() amd64.Mem) {
	c.t.compose(c.t.recipeOf(in), in, kept, operand)
}

// Loops reports whether the host is quick with LOOP.
func (c Copier) Loops() bool { return c.t.layout.Loops }

// LoadVectors loads the vector registers from where RBP points to: their upper halves only if what is in memory there is not 0.
// StoreVectors stores them, and clears these for Go.
func (c Copier) LoadVectors(upper amd64.Mem) { c.t.loadVectors(upper) }
func (c Copier) StoreVectors()               { c.t.storeVectors() }

// LoadUnit and StoreUnit move the x87 unit if it is lent. RBP points to what is Shared.
func (c Copier) LoadUnit()  { c.t.moveUnit(0, frstor) }
func (c Copier) StoreUnit() { c.t.moveUnit(0, fnsave) }

// Time is RDTSC at the step in RAX. R10 points to what is Shared.
func (c Copier) Time() { c.t.time(0) }

// EffectsOf is what an instruction does to the host's arithmetic flags. That is not known of a shift by CL.
func EffectsOf(in *isa.Inst) (e isa.Effects, known bool) {
	e, known = in.Op.Effects(), true
	switch {
	case hostClears(in.Op):
		e = isa.Effects{Writes: isa.Arithmetic}
	case in.Op.Is(isa.AnyShift):
		e, known = shiftEffects(in)
	}
	return e, known
}
