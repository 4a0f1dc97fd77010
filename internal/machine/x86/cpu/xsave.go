// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"encoding/binary"

	"tandem/internal/machine/mem"
	"tandem/internal/machine/tlb"
	"tandem/internal/machine/x86/isa"
)

// XCR0 (SDM vol. 1, 13.3) and the standard form of the area that XSAVE writes.
const (
	xcr0X87   = 1 << 0
	xcr0SSE   = 1 << 1
	xcr0AVX   = 1 << 2
	xcr0Known = xcr0X87 | xcr0SSE | xcr0AVX

	legacySize = 512
	headerSize = 64
	xsaveSize  = legacySize + headerSize + 256

	mxcsrMask = 0xffff
)

// enabledSize is how long the area is with the features of XCR0.
func enabledSize(xcr0 uint64) uint32 {
	if xcr0&xcr0Wide != 0 {
		return xsaveWide
	}
	if xcr0&xcr0AVX != 0 {
		return xsaveSize
	}
	return legacySize + headerSize
}

// legacy is the first part of the area, as FXSAVE writes it (SDM vol. 1, table 10-2).
func (c *CPU) legacy(b []byte, parts uint64, registers int) {
	le := binary.LittleEndian
	if parts&xcr0X87 != 0 {
		c.x87.putLegacy(b)
	}
	if parts&(xcr0SSE|xcr0AVX) != 0 {
		le.PutUint32(b[24:], c.mxcsr)
		le.PutUint32(b[28:], mxcsrMask)
	}
	if parts&xcr0SSE != 0 {
		for i := range registers {
			le.PutUint64(b[160+16*i:], c.v[i][0])
			le.PutUint64(b[168+16*i:], c.v[i][1])
		}
	}
}

func (c *CPU) loadLegacy(b []byte, parts uint64, registers int) {
	le := binary.LittleEndian
	if parts&xcr0X87 != 0 {
		c.x87.getLegacy(b)
	}
	if parts&xcr0SSE != 0 {
		for i := range registers {
			c.v[i][0], c.v[i][1] = le.Uint64(b[160+16*i:]), le.Uint64(b[168+16*i:])
		}
	}
}

// vectors is how many vector registers the mode has.
func (c *CPU) vectors() int {
	if c.mode == isa.Bits64 {
		return 16
	}
	return 8
}

func fxsave(c *CPU, in *inst) next {
	if n := c.mayUseFPU(); n != goOn {
		return n
	}
	va := c.ea(in)
	if va&15 != 0 {
		return c.fault0(vectorGP)
	}
	var b [legacySize]byte
	if in.Op == isa.FXSAVE {
		if !c.readBytes(va, b[:]) { // what is reserved stays
			return faulted
		}
		c.legacy(b[:], xcr0X87|xcr0SSE, c.vectors())
		return done(c.writeBytes(va, b[:]))
	}
	if !c.readBytes(va, b[:]) {
		return faulted
	}
	mxcsr := binary.LittleEndian.Uint32(b[24:])
	if mxcsr&^mxcsrMask != 0 {
		return c.fault0(vectorGP)
	}
	c.mxcsr = mxcsr
	c.loadLegacy(b[:], xcr0X87|xcr0SSE, c.vectors())
	return goOn
}

// mayUseFPU checks that CR0 allows x87 instructions, FXSAVE and XSAVE: no lazy FPU switch may be due.
func (c *CPU) mayUseFPU() next {
	if c.cr0&(cr0TS|cr0EM) != 0 {
		return c.fault0(vectorNM)
	}
	return goOn
}

// xsave writes all requested components, in use or not, because hosts differ in which they consider in use
// (SDM vol. 1, 13.7).
func xsave(c *CPU, in *inst) next {
	switch {
	case c.cr4&cr4OSXSAVE == 0, in.Op == isa.XSAVEOPT && c.sys.Quirks.FewerInstructions:
		return c.fault0(vectorUD)
	case c.cr0&cr0TS != 0:
		return c.fault0(vectorNM)
	}
	va := c.ea(in)
	if va&63 != 0 {
		return c.fault0(vectorGP)
	}
	parts := c.xcr0 & (c.r[isa.RAX]&0xffff_ffff | c.r[isa.RDX]<<32)
	area := make([]byte, 0, xsaveSize)
	b := area[:xsaveSize]
	if in.Op == isa.XRSTOR {
		return c.xrstor(va, b, parts)
	}
	n := legacySize + 8
	if parts&xcr0AVX != 0 {
		n = xsaveSize
	}
	if !c.readBytes(va, b[:n]) {
		return faulted
	}
	le := binary.LittleEndian
	c.legacy(b, parts, c.vectors())
	le.PutUint64(b[512:], le.Uint64(b[512:])|parts)
	if parts&xcr0AVX != 0 {
		for i := range c.vectors() {
			le.PutUint64(b[576+16*i:], c.v[i][2])
			le.PutUint64(b[584+16*i:], c.v[i][3])
		}
	}
	if !c.saveWide(va, parts) {
		return faulted
	}
	return done(c.writeBytes(va, b[:n]))
}

// xrstor loads the components that the header lists, and gives the others their initial values.
func (c *CPU) xrstor(va uint64, b []byte, parts uint64) next {
	if !c.readBytes(va, b[:legacySize+headerSize]) {
		return faulted
	}
	le := binary.LittleEndian
	has := le.Uint64(b[512:])
	if has&^c.xcr0 != 0 || le.Uint64(b[520:]) != 0 || le.Uint64(b[528:]) != 0 {
		return c.fault0(vectorGP)
	}
	if parts&has&xcr0AVX != 0 && !c.readBytes(va+576, b[576:]) || !c.readWide(va, parts&has) {
		return faulted
	}
	if parts&(xcr0SSE|xcr0AVX) != 0 {
		mxcsr := le.Uint32(b[24:])
		if mxcsr&^mxcsrMask != 0 {
			return c.fault0(vectorGP)
		}
		c.mxcsr = mxcsr
	}
	if parts&^has&xcr0X87 != 0 {
		c.x87.reset()
	}
	for i := range c.vectors() {
		if parts&^has&xcr0SSE != 0 {
			c.v[i][0], c.v[i][1] = 0, 0
		}
		if parts&xcr0AVX != 0 {
			c.v[i][2], c.v[i][3] = 0, 0
			if has&xcr0AVX != 0 {
				c.v[i][2], c.v[i][3] = le.Uint64(b[576+16*i:]), le.Uint64(b[584+16*i:])
			}
		}
	}
	c.loadLegacy(b, parts&has, c.vectors())
	c.loadWide(parts, has)
	return goOn
}

func xgetbv(c *CPU, in *inst) next {
	if c.cr4&cr4OSXSAVE == 0 {
		return c.fault0(vectorUD)
	}
	if c.r[isa.RCX]&0xffff_ffff != 0 {
		return c.fault0(vectorGP)
	}
	if in.Op == isa.XGETBV {
		c.r[isa.RAX], c.r[isa.RDX] = c.xcr0, 0
		return goOn
	}
	v := c.r[isa.RAX]&0xffff_ffff | c.r[isa.RDX]<<32
	if c.cpl != 0 || v&^c.sys.xcr0Known() != 0 || v&xcr0X87 == 0 || v&(xcr0AVX|xcr0SSE) == xcr0AVX || !fitsWide(v) {
		return c.fault0(vectorGP)
	}
	c.xcr0 = v
	return goOn
}

// readBytes loads from a linear address, whole or not at all.
func (c *CPU) readBytes(va uint64, b []byte) bool {
	for n := 0; n < len(b); {
		k := min(len(b)-n, int(mem.PageSize-(va+uint64(n))&mem.PageMask))
		if !c.readPart(va+uint64(n), b[n:n+k]) {
			return false
		}
		n += k
	}
	return true
}

// readPart is readBytes within a page.
func (c *CPU) readPart(va uint64, b []byte) bool {
	e := &c.ctx.Read[tlb.ReadIndex(va)]
	if e.Tag != va&^mem.PageMask {
		pa, ok := c.translate(va, load)
		if !ok {
			return false
		}
		if c.breaks.data != 0 {
			c.watch(va, uint64(len(b)), load)
		}
		c.tell(pa, uint64(len(b)), load)
		if off, ok := c.sys.RAM.Offset(pa, uint64(len(b))); ok {
			copy(b, c.page(off))
			return true
		}
		for i := range b {
			b[i] = uint8(c.readPhysical(pa+uint64(i), 1))
		}
		return true
	}
	copy(b, c.page(e.Add+va-c.origin))
	return true
}

// writeBytes stores to a linear address, whole or not at all.
func (c *CPU) writeBytes(va uint64, b []byte) bool {
	if !c.canStore(va, uint64(len(b))) {
		return false
	}
	for n := 0; n < len(b); {
		at := va + uint64(n)
		k := min(len(b)-n, int(mem.PageSize-at&mem.PageMask))
		if e := &c.ctx.Write[tlb.WriteIndex(at)]; e.Tag == at&^mem.PageMask {
			copy(c.page(e.Add+at-c.origin), b[n:n+k])
			n += k
			continue
		}
		pa, ok := c.translate(at, store)
		if !ok {
			return false
		}
		if c.breaks.data != 0 {
			c.watch(at, uint64(k), store)
		}
		c.tell(pa, uint64(k), store)
		if off, ok := c.sys.RAM.Offset(pa, uint64(k)); ok {
			c.sys.RAM.Touch(off, uint64(k))
			copy(c.page(off), b[n:n+k])
		} else {
			for i := range k {
				c.writePhysical(pa+uint64(i), 1, uint64(b[n+i]))
			}
		}
		n += k
	}
	return true
}

func init() {
	every(isa.FXSAVE, fxsave)
	every(isa.FXRSTOR, fxsave)
	every(isa.XSAVE, xsave)
	every(isa.XSAVEOPT, xsave) // which may write all that XSAVE does
	every(isa.XRSTOR, xsave)
	every(isa.XGETBV, xgetbv)
	every(isa.XSETBV, xgetbv)
}
