// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"math/bits"

	"tandem/machine/jit/amd64"
)

// A trace that ends where it begins is written for two rounds. The first is as any trace. The second begins with the windows that
// the first has left, and goes back to itself:
//
//	head     steps left -= length of a round; too few: go on in the trace that was there before
//	         the first round
//	         limit = the steps left when a window comes to its page's end
//	steady   steps left -= length of a round; below limit: give them back, and go to head
//	         the second round, where nothing is looked for that moves by the same in each
//
// The flags of the last comparison stay in the operands that it had.
//
// Most loops end after a few rounds, and their traces would only be longer. So a trace is written so when it is found at work: where the
// time is up.

// GoRound writes the trace at an offset of a page anew if that is a loop. It is asked once for each, and reports whether it did.
func (c *Cache) GoRound(p *Page, off uint16, code Code) bool {
	h := p.find(off)
	if h == nil || h.at == 0 || h.tried || c.Full() {
		return false
	}
	h.tried, c.tr.looping, c.tr.short = true, true, int(h.at)
	defer func() { c.tr.looping = false }()
	return c.Translate(p, off, code)
}

// maxStride is how far a base may move in a round: a window that has to be found in each is none.
const maxStride = 256

// rounds are written twice; the third is for who looks ahead.
const rounds = 3

// loops reports whether the trace at hand ends where it begins, and has nothing but what can be repeated.
func (t *translator) loops(off uint16) bool {
	last := len(t.insts) - 1
	if t.barred || leaves(&t.insts[last]) || t.following(last) != off {
		return false
	}
	for i := range t.insts {
		if s := systemOf(&t.insts[i]); s != nil && !s.computes() {
			return false
		}
	}
	return true
}

// repeat has the instructions of a round followed by those of others.
func (t *translator) repeat() {
	n := t.round
	for i := n; i < rounds*n; i += n {
		copy(t.all[i:], t.all[:n])
		copy(t.uses[i:], t.uses[:n])
		copy(t.flow[i:], t.flow[:n])
		copy(t.taken[i:], t.taken[:n])
		t.flow[i] |= mayLeave // where time is up
	}
	t.insts = t.all[:rounds*n]
}

// steady writes the second round behind the first, which begins at a place of the cache. It reports whether that leads to itself.
func (t *translator) steady(head int) bool {
	t.clobber()
	t.held = held{}
	limited := t.limit()
	flags, windows := t.flags, t.windows // as each round finds them
	begin := t.Here()
	t.RI(amd64.SUB, amd64.S64, steps, int32(t.round))
	short := amd64.S
	if limited {
		t.RM(amd64.CMP, amd64.S64, steps, at(limitAt))
		short = amd64.L
	}
	t.coldIf(short, (*translator).startsAnew).back = int32(head)
	t.writeRound()
	t.clobber()
	if flags.saved {
		t.save()
	}
	if flags.by += int16(t.round); flags.saved != t.flags.saved || !flags.saved && flags != t.flags {
		return false
	}
	t.carryWindows()
	if t.windows != windows {
		return false
	}
	t.JumpTo(amd64.JMP32, begin)
	return true
}

// startsAnew is out of line: a window comes to its page's end, or too few steps are left.
func (t *translator) startsAnew(x *aside) {
	t.save()
	t.Lea(amd64.S64, steps, amd64.At(steps, int32(t.round)))
	t.goBack(x)
}

// stride is how far a base moves in a round. It is not steady if it does otherwise.
func (t *translator) stride(base uint8) (by int32, steady bool) {
	for i := range t.round {
		d, same := t.moves(i, base)
		if by += d; !same || by < -maxStride || by > maxStride {
			return 0, false
		}
	}
	return by, true
}

// carryWindows makes the windows that a round leaves those that the next one will find, if these lie as far on as their base. It
// returns how far that is.
func (t *translator) carryWindows() (strides [numBases]int32) {
	for open := t.open; open != 0; open &= open - 1 {
		base := uint8(bits.TrailingZeros32(open))
		by, steady := t.stride(base)
		strides[base] = by
		for i := range t.windows {
			w := &t.windows[i][base]
			if !steady || w.lo == w.hi {
				*w = window{}
				continue
			}
			if w.lo, w.hi, w.phase = w.lo+by, w.hi+by, w.phase+by; w.align != 0 && by&(w.align-1) != 0 {
				w.align = 0
			}
		}
	}
	return strides
}

// limit puts into the Frame how many steps may be left at least when a round begins: with fewer a window would leave the page that
// it was found in. It reports whether any can. It takes t0, t1 and t2.
func (t *translator) limit() bool {
	limited := false
	strides := t.carryWindows()
	for i := range t.windows {
		for base := range uint8(numBases) {
			w, by := &t.windows[i][base], strides[base]
			if w.lo == w.hi || by == 0 {
				continue
			}
			t.value(t1, t0, base, w.lo-by)
			t.RI(amd64.AND, amd64.S32, t1, pageSize-1)
			if by > 0 { // the bytes behind it count, not those before
				t.RI(amd64.XOR, amd64.S32, t1, pageSize-1)
				t.RI(amd64.SUB, amd64.S32, t1, w.hi-w.lo-1)
			}
			t.MovImmKeep(t0, uint64(t.round)<<16/uint64(max(by, -by))) // steps for each byte
			t.Imul(amd64.S64, t1, t0)
			t.ShiftI(amd64.SHR, amd64.S64, t1, 16)
			if !limited {
				t.Mov(amd64.S64, t2, t1)
			} else {
				t.RR(amd64.CMP, amd64.S64, t1, t2)
				t.Cmov(amd64.B, amd64.S64, t2, t1)
			}
			limited = true
		}
	}
	if limited {
		t.Unary(amd64.NEG, amd64.S64, t2)
		t.MovImmKeep(t1, 0)
		t.RR(amd64.ADD, amd64.S64, t2, steps)
		t.Cmov(amd64.S, amd64.S64, t2, t1)
		t.Store(amd64.S64, at(limitAt), t2)
	}
	return limited
}
