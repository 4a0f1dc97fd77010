// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
)

// The instructions of SHA, for hosts without them: Intel's before Ice Lake. A guest has them on every host, and its libraries
// prefer them. Letters are those of FIPS 180-4; words are listed from the lowest one up.

var (
	addWords  = vectorOp{1, 1, 0xfe} // PADDD
	shuffle   = vectorOp{1, 1, 0x70} // PSHUFD
	alignPair = vectorOp{1, 3, 0x0f} // PALIGNR
	loadWord  = vectorOp{1, 1, 0x6e} // MOVD
)

// What shuffle makes.
const (
	everywhere = 0x55 // times the number of a word
	evenTwice  = 0xa0
	oddTwice   = 0xf5
	lowerTwice = 0x44
)

// vectorShift is an opcode with its digit.
type vectorShift struct{ opcode, digit byte }

var (
	wordsRight, wordsLeft = vectorShift{0x72, 2}, vectorShift{0x72, 6}
	quadsRight, quadsLeft = vectorShift{0x73, 2}, vectorShift{0x73, 6}
	bytesRight, bytesLeft = vectorShift{0x73, 3}, vectorShift{0x73, 7} // all 16, by so many
)

// shifted puts a register into another, shifted by each count in turn, with XOR of the register between two.
func (c *composer) shifted(to, from xmm, how vectorShift, counts ...byte) {
	if to != from {
		c.do(move, to, from)
	}
	for i, n := range counts {
		if i > 0 {
			c.do(xor, to, from)
		}
		c.do(vectorOp{1, 1, how.opcode}, how.digit, to, n)
	}
}

// rotate rotates each word to the left.
func (c *composer) rotate(x, temp xmm, n byte) {
	c.shifted(temp, x, wordsRight, 32-n)
	c.shifted(x, x, wordsLeft, n)
	c.do(xor, x, temp)
}

func (c *composer) sha1NextE() {
	e := c.t[0]
	c.shifted(e, c.d, bytesRight, 12)
	c.rotate(e, c.t[1], 30)
	c.shifted(e, e, bytesLeft, 12)
	c.do(move, c.d, c.s)
	c.do(addWords, c.d, e)
}

func (c *composer) sha1Message1() {
	c.do(move, c.t[0], c.d)
	c.do(alignPair, c.t[0], c.s, 8)
	c.do(xor, c.d, c.t[0])
}

func (c *composer) sha1Message2() {
	w := c.t[0]
	c.shifted(w, c.s, bytesLeft, 4)
	c.do(xor, c.d, w)
	c.rotate(c.d, w, 1)
	c.shifted(w, c.d, bytesRight, 12) // the last word takes the first
	c.rotate(w, c.t[1], 1)
	c.do(xor, c.d, w)
}

// sha1Rounds has d, c, b, a in the result, and computes in the highest words.
func (c *composer) sha1Rounds() {
	w, f, g, h := c.t[0], c.t[1], c.t[2], c.t[3]
	kind, k := c.in.Imm&3, c.kept
	k.Disp += 16 // no upper halves are kept
	c.StoreImm(amd64.S32, k, int32([...]uint32{0x5a827999, 0x6ed9eba1, 0x8f1bbcdc, 0xca62c1d6}[kind]))
	c.access(loadWord, w, k, false)
	c.do(shuffle, w, w, 0)
	c.do(addWords, w, c.s)
	for range 4 {
		c.do(shuffle, f, c.d, 2*everywhere)
		c.do(shuffle, g, c.d, 1*everywhere)
		c.shifted(h, c.d, bytesLeft, 12)
		if kind == 2 { // Maj(b, c, d) is Ch(b^d, c, d)
			c.do(xor, f, h)
		}
		if kind&1 == 0 {
			c.do(xor, g, h)
			c.do(and, f, g)
		} else {
			c.do(xor, f, g)
		}
		c.do(xor, f, h)
		c.do(addWords, f, w)
		c.shifted(w, w, bytesLeft, 4)
		c.do(addWords, w, h) // d is the next round's e
		c.do(shuffle, g, c.d, 3*everywhere)
		c.shifted(g, g, quadsLeft, 5) // that rotates a word which is there twice
		c.do(addWords, f, g)
		c.do(shuffle, h, c.d, 2*everywhere)
		c.shifted(h, h, quadsLeft, 30)
		c.shifted(c.d, c.d, bytesRight, 4)
		c.do(blendSingles, c.d, h, 0b0010)
		c.do(blendSingles, c.d, f, 0b1000)
	}
}

// sha256Rounds has f, e, b, a in the operand, and h, g, d, c in the result.
func (c *composer) sha256Rounds() {
	sums, first, second, next := c.t[0], c.t[1], c.t[2], c.t[3]
	c.do(move, sums, c.d)
	c.do(addWords, sums, 0)
	c.do(shuffle, sums, sums, lowerTwice)
	c.shifted(first, c.d, bytesRight, 8)
	c.do(addWords, sums, first) // for e in each round: h + K + W + d; for a: without d
	c.do(shuffle, first, c.s, oddTwice)
	c.do(shuffle, second, c.d, oddTwice)
	c.sha256Round(next, first, c.s, second, sums)
	c.do(shuffle, second, next, evenTwice)
	c.shifted(sums, sums, quadsRight, 32)
	c.sha256Round(next, second, first, c.s, sums)
	c.do(shuffle, c.d, next, evenTwice)
	c.do(blendSingles, c.d, second, 0b0101)
}

// sha256Round computes the next e and a in the words 0 and 2. There ea has them, and once more above, fb has f and b, and so on.
func (c *composer) sha256Round(next, ea, fb, gc, sums xmm) {
	choice, temp := c.t[4], c.t[5]
	c.do(move, temp, fb)
	c.do(blendSingles, temp, gc, 0b0001)
	c.do(and, temp, gc)
	c.do(move, choice, fb)
	c.do(xor, choice, gc)
	c.do(and, choice, ea)
	c.do(xor, choice, temp)                   // Ch and Maj
	c.shifted(next, ea, quadsRight, 14, 5, 6) // Σ1
	c.shifted(temp, ea, quadsRight, 9, 11, 2) // Σ0
	c.do(blendSingles, next, temp, 0b0100)
	c.do(addWords, next, choice)
	c.shifted(temp, next, bytesLeft, 8)
	c.do(addWords, next, sums)
	c.do(addWords, next, temp)
}

func (c *composer) sha256Message1() {
	c.do(move, c.t[0], c.s)
	c.do(alignPair, c.t[0], c.d, 4)
	c.addSigma(7, 18, 3)
}

func (c *composer) sha256Message2() {
	c.shifted(c.t[0], c.s, bytesRight, 8)
	c.addSigma(17, 19, 10)
	c.shifted(c.t[0], c.d, bytesLeft, 8) // the last two words take the first two
	c.addSigma(17, 19, 10)
}

// addSigma adds σ of the words in the first temp to the result: two rotations and a shift to the right.
func (c *composer) addSigma(rotation, farther, shift byte) {
	x, right, left := c.t[0], c.t[1], c.t[2]
	c.shifted(right, x, wordsRight, farther-rotation, rotation-shift, shift)
	c.shifted(left, x, wordsLeft, farther-rotation, 32-farther)
	c.do(xor, right, left)
	c.do(addWords, c.d, right)
}
