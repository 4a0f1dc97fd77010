// SPDX-License-Identifier: Apache-2.0

package emit

import "tandem/machine/jit/amd64"

// The instructions of SHA, for hosts without them: Intel's before Ice Lake. A guest has them on every host, and its libraries
// prefer them. Letters are those of FIPS 180-4; words are listed from the lowest one up.

// What shuffle makes.
const (
	everywhere = 0x55 // times the number of a word
	evenTwice  = 0xa0
	oddTwice   = 0xf5
	lowerTwice = 0x44
)

// shifted puts a register into another, shifted by each count in turn, with XOR of the register between two.
func (c *composer) shifted(to, from xmm, how amd64.PackedShift, counts ...byte) {
	if to != from {
		c.do(amd64.MOVAPS, to, from)
	}
	for i, n := range counts {
		if i > 0 {
			c.do(amd64.PackedXOR, to, from)
		}
		c.PackedShiftI(how, to, n)
	}
}

// rotate rotates each word to the left.
func (c *composer) rotate(x, temp xmm, n byte) {
	c.shifted(temp, x, amd64.PSRLD, 32-n)
	c.shifted(x, x, amd64.PSLLD, n)
	c.do(amd64.PackedXOR, x, temp)
}

func (c *composer) sha1NextE() {
	e := c.t[0]
	c.shifted(e, c.d, amd64.PSRLDQ, 12)
	c.rotate(e, c.t[1], 30)
	c.shifted(e, e, amd64.PSLLDQ, 12)
	c.do(amd64.MOVAPS, c.d, c.s)
	c.do(amd64.PADDD, c.d, e)
}

func (c *composer) sha1Message1() {
	c.do(amd64.MOVAPS, c.t[0], c.d)
	c.do(amd64.PALIGNR, c.t[0], c.s, 8)
	c.do(amd64.PackedXOR, c.d, c.t[0])
}

func (c *composer) sha1Message2() {
	w := c.t[0]
	c.shifted(w, c.s, amd64.PSLLDQ, 4)
	c.do(amd64.PackedXOR, c.d, w)
	c.rotate(c.d, w, 1)
	c.shifted(w, c.d, amd64.PSRLDQ, 12) // the last word takes the first
	c.rotate(w, c.t[1], 1)
	c.do(amd64.PackedXOR, c.d, w)
}

// sha1Rounds has d, c, b, a in the result, and computes in the highest words.
func (c *composer) sha1Rounds() {
	w, f, g, h := c.t[0], c.t[1], c.t[2], c.t[3]
	kind, k := c.in.Imm&3, c.kept
	k.Disp += 16 // no upper halves are kept
	c.StoreImm(amd64.S32, k, int32([...]uint32{0x5a827999, 0x6ed9eba1, 0x8f1bbcdc, 0xca62c1d6}[kind]))
	c.access(amd64.MOVD, w, k, false)
	c.do(amd64.PSHUFD, w, w, 0)
	c.do(amd64.PADDD, w, c.s)
	for range 4 {
		c.do(amd64.PSHUFD, f, c.d, 2*everywhere)
		c.do(amd64.PSHUFD, g, c.d, 1*everywhere)
		c.shifted(h, c.d, amd64.PSLLDQ, 12)
		if kind == 2 { // Maj(b, c, d) is Ch(b^d, c, d)
			c.do(amd64.PackedXOR, f, h)
		}
		if kind&1 == 0 {
			c.do(amd64.PackedXOR, g, h)
			c.do(amd64.PackedAND, f, g)
		} else {
			c.do(amd64.PackedXOR, f, g)
		}
		c.do(amd64.PackedXOR, f, h)
		c.do(amd64.PADDD, f, w)
		c.shifted(w, w, amd64.PSLLDQ, 4)
		c.do(amd64.PADDD, w, h) // d is the next round's e
		c.do(amd64.PSHUFD, g, c.d, 3*everywhere)
		c.shifted(g, g, amd64.PSLLQ, 5) // that rotates a word which is there twice
		c.do(amd64.PADDD, f, g)
		c.do(amd64.PSHUFD, h, c.d, 2*everywhere)
		c.shifted(h, h, amd64.PSLLQ, 30)
		c.shifted(c.d, c.d, amd64.PSRLDQ, 4)
		c.do(amd64.BLENDPS, c.d, h, 0b0010)
		c.do(amd64.BLENDPS, c.d, f, 0b1000)
	}
}

// sha256Rounds has f, e, b, a in the operand, and h, g, d, c in the result.
func (c *composer) sha256Rounds() {
	sums, first, second, next := c.t[0], c.t[1], c.t[2], c.t[3]
	c.do(amd64.MOVAPS, sums, c.d)
	c.do(amd64.PADDD, sums, 0)
	c.do(amd64.PSHUFD, sums, sums, lowerTwice)
	c.shifted(first, c.d, amd64.PSRLDQ, 8)
	c.do(amd64.PADDD, sums, first) // for e in each round: h + K + W + d; for a: without d
	c.do(amd64.PSHUFD, first, c.s, oddTwice)
	c.do(amd64.PSHUFD, second, c.d, oddTwice)
	c.sha256Round(next, first, c.s, second, sums)
	c.do(amd64.PSHUFD, second, next, evenTwice)
	c.shifted(sums, sums, amd64.PSRLQ, 32)
	c.sha256Round(next, second, first, c.s, sums)
	c.do(amd64.PSHUFD, c.d, next, evenTwice)
	c.do(amd64.BLENDPS, c.d, second, 0b0101)
}

// sha256Round computes the next e and a in the words 0 and 2. There ea has them, and once more above, fb has f and b, and so on.
func (c *composer) sha256Round(next, ea, fb, gc, sums xmm) {
	choice, temp := c.t[4], c.t[5]
	c.do(amd64.MOVAPS, temp, fb)
	c.do(amd64.BLENDPS, temp, gc, 0b0001)
	c.do(amd64.PackedAND, temp, gc)
	c.do(amd64.MOVAPS, choice, fb)
	c.do(amd64.PackedXOR, choice, gc)
	c.do(amd64.PackedAND, choice, ea)
	c.do(amd64.PackedXOR, choice, temp)        // Ch and Maj
	c.shifted(next, ea, amd64.PSRLQ, 14, 5, 6) // Σ1
	c.shifted(temp, ea, amd64.PSRLQ, 9, 11, 2) // Σ0
	c.do(amd64.BLENDPS, next, temp, 0b0100)
	c.do(amd64.PADDD, next, choice)
	c.shifted(temp, next, amd64.PSLLDQ, 8)
	c.do(amd64.PADDD, next, sums)
	c.do(amd64.PADDD, next, temp)
}

func (c *composer) sha256Message1() {
	c.do(amd64.MOVAPS, c.t[0], c.s)
	c.do(amd64.PALIGNR, c.t[0], c.d, 4)
	c.addSigma(7, 18, 3)
}

func (c *composer) sha256Message2() {
	c.shifted(c.t[0], c.s, amd64.PSRLDQ, 8)
	c.addSigma(17, 19, 10)
	c.shifted(c.t[0], c.d, amd64.PSLLDQ, 8) // the last two words take the first two
	c.addSigma(17, 19, 10)
}

// addSigma adds σ of the words in the first temp to the result: two rotations and a shift to the right.
func (c *composer) addSigma(rotation, farther, shift byte) {
	x, right, left := c.t[0], c.t[1], c.t[2]
	c.shifted(right, x, amd64.PSRLD, farther-rotation, rotation-shift, shift)
	c.shifted(left, x, amd64.PSLLD, farther-rotation, 32-farther)
	c.do(amd64.PackedXOR, right, left)
	c.do(amd64.PADDD, c.d, right)
}
