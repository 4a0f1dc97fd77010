// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// A vector instruction that the host lacks, or has in its own way, is composed of others. These touch neither flags nor general
// registers. The vector registers that they need are kept in memory meanwhile.

// A recipe composes one, with so many temps.
type recipe struct {
	write func(c *composer)
	temps int
}

// maxTemps is the most that one has, with that for an operand in memory.
const maxTemps = 7

// Kept is where a translator lets temps be kept.
type Kept [maxTemps][4]uint64

var recipes = [...]recipe{
	isa.DPPS:        {(*composer).dotProduct, 3},
	isa.DPPD:        {(*composer).dotProduct, 3},
	isa.SHA1NEXTE:   {(*composer).sha1NextE, 2},
	isa.SHA1MSG1:    {(*composer).sha1Message1, 1},
	isa.SHA1MSG2:    {(*composer).sha1Message2, 2},
	isa.SHA1RNDS4:   {(*composer).sha1Rounds, 4},
	isa.SHA256RNDS2: {(*composer).sha256Rounds, 6},
	isa.SHA256MSG1:  {(*composer).sha256Message1, 3},
	isa.SHA256MSG2:  {(*composer).sha256Message2, 3},
}

// recipeOf returns that of an instruction, or nil if it is copied.
func (t *translator) recipeOf(in *isa.Inst) *recipe {
	if in.Op == isa.DPPS || in.Op == isa.DPPD || in.Op.Is(isa.SHA) && !t.layout.SHA {
		return &recipes[in.Op]
	}
	return nil
}

// composer writes instructions that have VEX, and its length, if the guest's has: no others leave the upper halves as that would, and
// some processors are slow where both kinds meet.
type composer struct {
	*asm
	in   *isa.Inst
	d, s xmm // the result, which is an operand too unless there is VEX, and the other operand
	t    [maxTemps]xmm
	kept amd64.Mem
}

// xmm is a vector register.
type xmm = byte

// compose writes an instruction by its recipe. The operand is asked for if it is in memory, right before it is loaded: all is as it
// was if that faults.
func (t *translator) compose(r *recipe, in *isa.Inst, kept amd64.Mem, operand func() amd64.Mem) {
	c := composer{asm: &t.asm, in: in, d: in.Reg, s: in.RM, kept: kept}
	n, memory := r.temps, in.Flags&isa.Mem != 0
	if memory {
		n++
	}
	for i, x := 0, xmm(1); i < n; x++ { // SHA256RNDS2 reads XMM0
		if x != in.Reg && x != in.RM && x != in.V {
			c.t[i] = x
			i++
		}
	}
	c.keep(n, storeUnaligned)
	if load := loadUnaligned; memory {
		if c.s = c.t[n-1]; aligned(in) {
			load = move
		}
		c.access(load, c.s, operand(), in.Flags&isa.Long != 0)
	}
	r.write(&c)
	c.keep(n, loadUnaligned)
}

// keep moves so many temps.
func (c *composer) keep(n int, op vectorOp) {
	m := c.kept
	for _, x := range c.t[:n] {
		c.access(op, x, m, true)
		m.Disp += 32
	}
}

// dotProduct adds in the guest's order. Which of several NaNs comes out is up to each processor (SDM vol. 2, DPPS).
func (c *composer) dotProduct() {
	a, b, zero, first := c.t[0], c.t[1], c.t[2], c.d
	if c.in.Flags&isa.VEX != 0 {
		first = c.in.V
	}
	blend, multiply, addPairs, sums := blendSingles, multiplySingles, addSinglePairs, 2
	if c.in.Op == isa.DPPD {
		blend, multiply, addPairs, sums = blendDoubles, multiplyDoubles, addDoublePairs, 1
	}
	notFactors, notResults := ^byte(c.in.Imm)>>4*0x11, ^byte(c.in.Imm)&15*0x11
	c.do(xor, zero, zero)
	c.do(move, a, first)
	c.do(blend, a, zero, notFactors)
	c.do(move, b, c.s)
	c.do(blend, b, zero, notFactors)
	c.do(multiply, a, b)
	for range sums {
		c.do(addPairs, a, a)
	}
	c.do(blend, a, zero, notResults)
	c.do(move, c.d, a)
}

// vectorOp is an opcode, with its prefix and its map as VEX numbers them.
type vectorOp struct{ prefix, table, opcode byte }

var (
	loadUnaligned   = vectorOp{0, 1, 0x10} // MOVUPS
	storeUnaligned  = vectorOp{0, 1, 0x11}
	move            = vectorOp{0, 1, 0x28} // MOVAPS
	and             = vectorOp{0, 1, 0x54}
	xor             = vectorOp{0, 1, 0x57}
	multiplySingles = vectorOp{0, 1, 0x59}
	multiplyDoubles = vectorOp{1, 1, 0x59}
	addSinglePairs  = vectorOp{3, 1, 0x7c} // HADDPS
	addDoublePairs  = vectorOp{1, 1, 0x7c}
	blendSingles    = vectorOp{1, 3, 0x0c}
	blendDoubles    = vectorOp{1, 3, 0x0d}
)

// do writes op to, from.
func (c *composer) do(op vectorOp, to, from xmm, imm ...byte) {
	first := to
	if op == move {
		first = 0
	}
	c.opcode(op, to>>3<<2|from>>3, first, c.in.Flags&isa.Long != 0)
	c.bytes(0xc0 | to&7<<3 | from&7)
	c.bytes(imm...)
}

// access loads or stores a register.
func (c *composer) access(op vectorOp, x xmm, m amd64.Mem, long bool) {
	c.opcode(op, x>>3<<2|byte(m.Index)>>3<<1|byte(m.Base)>>3, 0, long)
	c.memory(x, &m)
}

// opcode writes all before ModRM, with the bits R, X and B.
func (c *composer) opcode(op vectorOp, rxb byte, first xmm, long bool) {
	if c.in.Flags&isa.VEX != 0 {
		c.bytes(0xc4, ^rxb<<5|op.table, ^first&15<<3|byte(index(long))<<2|op.prefix, op.opcode)
		return
	}
	if op.prefix != 0 {
		c.bytes([...]byte{1: 0x66, 3: 0xf2}[op.prefix])
	}
	if rxb != 0 {
		c.bytes(0x40 | rxb)
	}
	if c.bytes(0x0f); op.table == 3 {
		c.bytes(0x3a)
	}
	c.bytes(op.opcode)
}
