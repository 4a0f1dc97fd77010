// SPDX-License-Identifier: Apache-2.0

package cpu

import "tandem/internal/machine/x86/isa"

const cacheLine = 64

// writeBackLine executes CLFLUSHOPT and CLWB, which have nothing to do without a cache.
func writeBackLine(c *CPU, _ *inst) next {
	if c.sys.Quirks.FewerInstructions {
		return c.fault0(vectorUD)
	}
	return goOn
}

// zeroLine executes CLZERO, which clears the cache line that rAX points into.
func zeroLine(c *CPU, in *inst) next {
	if c.sys.Quirks.FewerInstructions {
		return c.fault0(vectorUD)
	}
	off := c.r[isa.RAX]
	if in.Addr < 8 {
		off &= 1<<(8*in.Addr) - 1
	}
	va, ok := c.linear(in.Seg, off, 1, true)
	if !ok {
		return faulted
	}
	var zeros [cacheLine]byte
	return done(c.writeBytes(va&^(cacheLine-1), zeros[:]))
}

func init() {
	every(isa.CLFLUSHOPT, writeBackLine)
	every(isa.CLWB, writeBackLine)
	every(isa.CLZERO, zeroLine)
}
