// SPDX-License-Identifier: Apache-2.0

package emit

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

// Scratch is where a translator lets temps be kept.
type Scratch [maxTemps][4]uint64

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

// Synthesizes reports whether an instruction must be written with Synthesize instead of Copy.
func (e *Emitter) Synthesizes(in *isa.Inst) bool {
	return in.Op == isa.DPPS || in.Op == isa.DPPD || in.Op.Is(isa.SHA) && !e.SHA
}

// composer writes instructions that have VEX, and its length, if the guest's has: no others leave the upper halves as that would, and
// some processors are slow where both kinds meet.
type composer struct {
	*amd64.Asm
	in   *isa.Inst
	d, s xmm // the result, which is an operand too unless there is VEX, and the other operand
	t    [maxTemps]xmm
	kept amd64.Mem
}

// xmm is a vector register.
type xmm = amd64.Xmm

// compose writes an instruction by its recipe. The operand is asked for if it is in memory, right before it is loaded: all is as it
// was if that faults.
func (e *Emitter) Synthesize(in *isa.Inst, scratch amd64.Mem, operand func() amd64.Mem) {
	r, c := &recipes[in.Op], composer{Asm: &e.Asm, in: in, d: xmm(in.Reg), s: xmm(in.RM), kept: scratch}
	n, memory := r.temps, in.Flags&isa.Mem != 0
	if memory {
		n++
	}
	for i, x := 0, xmm(1); i < n; x++ { // SHA256RNDS2 reads XMM0
		if x != xmm(in.Reg) && x != xmm(in.RM) && x != xmm(in.V) {
			c.t[i] = x
			i++
		}
	}
	c.keep(n, amd64.MOVUPSStore)
	if load := amd64.MOVUPS; memory {
		if c.s = c.t[n-1]; NeedsAlignment(in) {
			load = amd64.MOVAPS
		}
		c.access(load, c.s, operand(), in.Flags&isa.Long != 0)
	}
	r.write(&c)
	c.keep(n, amd64.MOVUPS)
}

// keep moves so many temps.
func (c *composer) keep(n int, op amd64.Packed) {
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
		first = xmm(c.in.V)
	}
	blend, multiply, addPairs, sums := amd64.BLENDPS, amd64.MULPS, amd64.HADDPS, 2
	if c.in.Op == isa.DPPD {
		blend, multiply, addPairs, sums = amd64.BLENDPD, amd64.MULPD, amd64.HADDPD, 1
	}
	notFactors, notResults := ^byte(c.in.Imm)>>4*0x11, ^byte(c.in.Imm)&15*0x11
	c.do(amd64.PackedXOR, zero, zero)
	c.do(amd64.MOVAPS, a, first)
	c.do(blend, a, zero, notFactors)
	c.do(amd64.MOVAPS, b, c.s)
	c.do(blend, b, zero, notFactors)
	c.do(multiply, a, b)
	for range sums {
		c.do(addPairs, a, a)
	}
	c.do(blend, a, zero, notResults)
	c.do(amd64.MOVAPS, c.d, a)
}

// do writes op to, from. With VEX it has the vector length of the guest's instruction.
func (c *composer) do(op amd64.Packed, to, from xmm, imm ...byte) {
	c.PackedXX(op, c.encoding(c.in.Flags&isa.Long != 0), to, from, imm...)
}

// access loads or stores a register: all 256 bits if long is set and the guest's instruction has VEX.
func (c *composer) access(op amd64.Packed, x xmm, m amd64.Mem, long bool) {
	c.PackedXM(op, c.encoding(long), x, m)
}

func (c *composer) encoding(long bool) amd64.Encoding {
	switch {
	case c.in.Flags&isa.VEX == 0:
		return amd64.Legacy
	case long:
		return amd64.VEX256
	}
	return amd64.VEX128
}
