// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"testing"

	"tandem/internal/machine/event"
	"tandem/internal/machine/x86/hosttest"
	"tandem/internal/machine/x86/isa"
)

var xsaveoptRBX = []byte{0x48, 0x0f, 0xae, 0x33} // xsaveopt64 [rbx]

// A random number depends on the key and the step, and on nothing else. It has the operand's size, and sets only CF.
func TestRandom(t *testing.T) {
	draw := func(key string, step event.Step, code ...byte) uint64 {
		g := newGuest(t)
		g.RandomKey = func() []byte { return []byte(key) }
		g.place(hosttest.CodeAt, code)
		g.r[isa.RBX] = ^uint64(0)
		g.setFlags(arithmetic &^ uint64(isa.CF))
		if g.Run(step, 1); g.rflags()&arithmetic != uint64(isa.CF) {
			t.Errorf("%x: the flags are %#x", code, g.rflags())
		}
		return g.r[isa.RBX]
	}
	rdrand := []byte{0x48, 0x0f, 0xc7, 0xf3}
	first := draw("a", 7, rdrand...)
	if again := draw("a", 7, rdrand...); again != first || draw("b", 7, rdrand...) == first || draw("a", 8, rdrand...) == first {
		t.Errorf("%#x does not follow from its key and its step", first)
	}
	if got := draw("a", 7, 0x0f, 0xc7, 0xfb); got != first&0xffff_ffff { // rdseed ebx
		t.Errorf("32 bits of %#x are %#x", first, got)
	}
	if got := draw("a", 7, 0x66, 0x0f, 0xc7, 0xf3); got != first|^uint64(0xffff) { // rdrand bx
		t.Errorf("16 bits of %#x are %#x", first, got)
	}
}

// Machines before version 17 neither announce nor execute these instructions.
func TestFewerInstructions(t *testing.T) {
	for _, c := range []struct {
		code      []byte
		leaf, sub uint64
		register  uint8
		bit       int
	}{
		{[]byte{0x0f, 0xc7, 0xf0}, 1, 0, isa.RCX, rdrand}, {[]byte{0x0f, 0xc7, 0xf8}, 7, 0, isa.RBX, rdseed}, {xsaveoptRBX, 0xd, 1, isa.RAX, xsaveopt},
		{[]byte{0x66, 0x0f, 0xae, 0x3b}, 7, 0, isa.RBX, 23}, {[]byte{0x66, 0x0f, 0xae, 0x33}, 7, 0, isa.RBX, 24}, // CLFLUSHOPT, CLWB
		{clzero, 0x8000_0008, 0, isa.RBX, 0},
	} {
		for _, older := range []bool{false, true} {
			g := newGuest(t)
			g.Quirks.FewerInstructions = older
			g.r[isa.RAX], g.r[isa.RCX] = c.leaf, c.sub
			g.one(0x0f, 0xa2)
			announced := g.r[c.register]>>c.bit&1 != 0
			g.r[isa.RAX], g.r[isa.RBX] = hosttest.MemoryAt, hosttest.MemoryAt
			if _, vector := g.one(c.code...); announced == older || (vector == vectorUD) != older {
				t.Errorf("%x, in an older machine: %v; announced: %v; exception %d", c.code, older, announced, vector)
			}
		}
	}
}
