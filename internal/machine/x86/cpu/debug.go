// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/isa"
)

// Bits of DR6 and DR7 (SDM vol. 3, 19.2.3 and 19.2.4).
const (
	dr6Hits  = 15      // breakpoints 0 to 3
	dr6BD    = 1 << 13 // DR7.GD has caught an access to a debug register
	dr6BS    = 1 << 14 // a single step
	resetDR6 = 0xffff_0ff0

	dr7GD    = 1 << 13
	resetDR7 = 0x400
)

// What a breakpoint waits for: its field R/W in DR7.
const (
	onFetch = iota
	onStore
	onPort
	onAccess // loads and stores
)

// breakpoints is derived from DR7. Without breakpoints it costs nothing. A code breakpoint limits each run to
// one instruction. The page of a data breakpoint gets no ordinary TLB entry, so that every access to its bytes reaches watch.
type breakpoints struct {
	code, data uint8 // the sets of breakpoints on instructions, and on data or ports
	hits       uint8 // those hit by the current instruction, or by a MOV SS before it
}

// findBreakpoints must follow every change of DR7.
func (c *CPU) findBreakpoints() {
	old := c.breaks
	c.breaks.code, c.breaks.data = 0, 0
	for i := range 4 {
		switch {
		case c.dr[7]>>(2*i)&3 == 0:
		case c.breakpointKind(i) == onFetch:
			c.breaks.code |= 1 << i
		default:
			c.breaks.data |= 1 << i
		}
	}
	if old.data|c.breaks.data != 0 {
		c.tlbs.Flush()
	}
}

func (c *CPU) breakpointKind(i int) uint64 { return c.dr[7] >> (16 + 4*i) & 3 }

// covers reports whether breakpoint i is on one of size bytes at an address.
func (c *CPU) covers(i int, at, size uint64) bool {
	first, length := c.extentOf(i)
	return at < first+length && first < at+size
}

func (c *CPU) extentOf(i int) (first, length uint64) {
	length = [4]uint64{1, 2, 8, 4}[c.dr[7]>>(18+4*i)&3]
	return c.dr[i] &^ (length - 1), length
}

// watchedBytes returns the first and the last byte of each data breakpoint.
func (c *CPU) watchedBytes() (list [4][2]uint64) {
	for i := range list {
		if first, length := c.extentOf(i); c.breaks.data>>i&1 != 0 {
			list[i] = [2]uint64{first, first + length - 1}
		}
	}
	return list
}

// beforeBreakpoint returns how many of the next n elements of a string come before the first one with a data breakpoint.
func (c *CPU) beforeBreakpoint(va, n, size uint64) uint64 {
	down := c.flags&flagDF != 0
	for i := range 4 {
		switch first, length := c.extentOf(i); {
		case c.breaks.data>>i&1 == 0:
		case c.covers(i, va, size):
			return 0
		case down && first < va:
			n = min(n, (va-first-length)/size+1)
		case !down && first > va:
			n = min(n, (first-va)/size)
		}
	}
	return n
}

// watches reports whether a page has a data breakpoint.
func (c *CPU) watches(vpage uint64) bool {
	for i := range 4 {
		if c.breaks.data>>i&1 != 0 && c.dr[i]&^mem.PageMask == vpage {
			return true
		}
	}
	return false
}

// watch notes which breakpoints are on an access.
func (c *CPU) watch(va, size uint64, acc access) {
	for i := range 4 {
		kind := c.breakpointKind(i)
		if c.breaks.data>>i&1 != 0 && (kind == onAccess || kind == onStore && acc.writes()) && c.covers(i, va, size) {
			c.breaks.hits |= 1 << i
			c.resample = true
		}
	}
}

// watchPort is watch for IN and OUT.
func (c *CPU) watchPort(number uint16, size uint8) {
	for i := range 4 {
		if c.breaks.data>>i&1 != 0 && c.breakpointKind(i) == onPort && c.cr4&cr4DE != 0 && c.covers(i, uint64(number), uint64(size)) {
			c.breaks.hits |= 1 << i
		}
	}
}

// breakpoint raises #DB for a breakpoint on the next instruction, unless RF is set, and reports whether it
// did.
func (c *CPU) breakpoint() bool {
	if c.breaks.code == 0 {
		return false
	}
	if c.flags&flagRF != 0 {
		c.flags &^= flagRF
		return false
	}
	hits := uint64(0)
	for i := range 4 {
		if c.breaks.code>>i&1 != 0 && c.dr[i] == c.rip+c.r[bases+isa.CS] {
			hits |= 1 << i
		}
	}
	if hits == 0 {
		return false
	}
	c.dr[6] = c.dr[6]&^dr6Hits | hits
	c.raise(fault{vector: vectorDB})
	return true
}

// debugDue makes #DB pending before the next instruction.
func (c *CPU) debugDue(why uint64) {
	if !c.debugTrap {
		c.dr[6] &^= dr6Hits
	}
	c.debugTrap = true
	c.dr[6] |= why
}

// stepDone makes #DB pending if the last instruction was single-stepped or hit a data breakpoint.
func (c *CPU) stepDone(single bool) {
	if c.trapped {
		return
	}
	if single {
		c.debugDue(dr6BS)
	}
	if c.breaks.hits != 0 {
		c.debugDue(uint64(c.breaks.hits))
		c.breaks.hits = 0
	}
}

func movdr(c *CPU, in *inst) next {
	if c.dr[7]&dr7GD != 0 {
		c.dr[7] &^= dr7GD
		c.dr[6] |= dr6BD
		return c.fault0(vectorDB)
	}
	n := in.Reg
	if n == 4 || n == 5 {
		if c.cr4&cr4DE != 0 {
			return c.fault0(vectorUD)
		}
		n += 2
	}
	if n > 7 {
		return c.fault0(vectorUD)
	}
	if in.Args[1] == isa.Dn {
		c.r[in.RM] = c.dr[n]
		return goOn
	}
	v := c.r[in.RM]
	if n >= 6 && v>>32 != 0 && c.mode == isa.Bits64 {
		return c.fault0(vectorGP)
	}
	switch n {
	case 6:
		v = v&0xe00f | resetDR6
	case 7:
		v = v&0xffff_27ff | resetDR7
	}
	c.dr[n] = v
	if n < 4 && c.breaks.data != 0 || n == 7 {
		c.findBreakpoints()
		c.resample = true
	}
	return goOn
}

func init() { every(isa.MOVDR, privileged(movdr)) }
