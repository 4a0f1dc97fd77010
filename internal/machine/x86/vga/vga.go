// SPDX-License-Identifier: Apache-2.0

// Package vga is a VGA card with the Bochs extensions for VBE modes. Firmware and kernels know it as
// QEMU's standard VGA.
//
//	ports 0x3b0–0x3df ──► VGA registers ──┐
//	ports 0x1ce–0x1d1 ──► VBE registers ──┼──► Draw ──► screen.Picture
//	0xa0000–0xbffff ──► planes ──┐        │
//	the card's BAR ──────────────┴──► video memory
//
// Video memory is a part of guest RAM, so it is saved, hashed and cloned like any other page, and the
// guest writes to the linear frame buffer without reaching this package. The four planes are
// interleaved in it: a cell is the four bytes that the planes have at one address.
//
// The card has no beam and no timers. A picture is drawn when somebody asks for one, from the
// registers and memory as they are, and nothing in it blinks.
//
// Sources: IBM's VGA Technical Reference Manual, and the description of the Bochs display
// interface in QEMU's docs/specs/standard-vga.rst.
//
// # Why is the screen a VGA card, and not a plain frame buffer or virtio-gpu?
//
// BIOS boot loaders, memtest86+ and Linux's text console program VGA registers directly, and firmware and Linux have
// drivers for the Bochs extensions. One card therefore serves both kinds of firmware. Its frame buffer is guest RAM, so
// a guest draws at the speed of memory, and nothing is rendered until somebody looks.
package vga

import (
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/state"
)

// What the card is on PCI. Its only BAR is the video memory.
const (
	Vendor     = 0x1234
	Device     = 0x1111
	Class      = 0x03_00_00
	MemorySize = 16 << 20
)

// Where the card's fixed registers and its window into video memory are.
const (
	PortBase     = 0x3b0
	PortCount    = 0x30
	VBEPortBase  = 0x1ce
	VBEPortCount = 4
	WindowBase   = 0xa0000
	WindowSize   = 0x20000
)

// Ports. The CRT controller and the status register are at 0x3b4 and so on in monochrome modes.
const (
	portAttribute     = 0x3c0 // index and data in turn
	portAttributeRead = 0x3c1
	portMiscWrite     = 0x3c2 // reads as input status 0
	portSequencer     = 0x3c4
	portSequencerData = 0x3c5
	portColorMask     = 0x3c6
	portColorRead     = 0x3c7
	portColorWrite    = 0x3c8
	portColorData     = 0x3c9
	portMiscRead      = 0x3cc
	portGraphics      = 0x3ce
	portGraphicsData  = 0x3cf
	portCRT           = 0x3d4
	portCRTData       = 0x3d5
	portStatus        = 0x3da

	statusRetrace = 1<<3 | 1<<0
)

// Registers of the sequencer, each with its bits.
const (
	seqClocking  = 1
	eightDots    = 1 << 0
	halfClock    = 1 << 3
	screenOff    = 1 << 5
	seqPlanes    = 2 // that writes reach
	seqFonts     = 3
	seqMemory    = 4
	writeInOrder = 1 << 2 // not odd/even
	chainFour    = 1 << 3
)

// Registers of the graphics controller.
const (
	gfxSetReset       = 0
	gfxEnableSetReset = 1
	gfxCompare        = 2
	gfxRotate         = 3
	gfxReadPlane      = 4
	gfxMode           = 5
	readCompares      = 1 << 3
	readOddEven       = 1 << 4
	shiftPairs        = 1 << 5 // CGA's two bits per pixel
	shiftBytes        = 1 << 6 // 256 colours
	gfxMisc           = 6
	graphicsMode      = 1 << 0
	gfxCompared       = 7
	gfxBitMask        = 8
)

// Registers of the CRT controller.
const (
	crtColumns      = 0x01
	crtOverflow     = 0x07
	compareBit8     = 1 << 4
	crtFirstScan    = 0x08
	crtRowHeight    = 0x09
	doubleScan      = 1 << 7
	crtCursorTop    = 0x0a
	cursorOff       = 1 << 5
	crtCursorBottom = 0x0b
	crtStart        = 0x0c // and the next
	crtCursor       = 0x0e // and the next
	crtRetraceEnd   = 0x11
	protectTiming   = 1 << 7
	crtLines        = 0x12
	crtPitch        = 0x13
	crtUnderline    = 0x14
	crtMode         = 0x17
	byteAddresses   = 1 << 6
	crtLineCompare  = 0x18
)

// Registers of the attribute controller, after its palette of 16.
const (
	attrMode        = 0x10
	lineGraphics    = 1 << 2
	blinking        = 1 << 3
	panAboveSplit   = 1 << 5
	selectBits54    = 1 << 7
	attrPlanes      = 0x12
	attrPan         = 0x13
	attrColorSelect = 0x14

	attrIndexMask = 0x1f
	displayOn     = 1 << 5 // in the index
)

// Card is the registers of a VGA card.
type Card struct {
	memory memory
	now    func() event.Ticks
	registers
}

// registers are all zero at power-on. Every value is valid in every field.
type registers struct {
	misc, status                            uint8
	seqIndex, gfxIndex, crtIndex, attrIndex uint8
	attrData                                bool // the next write to portAttribute is data

	seq   [5]uint8
	gfx   [9]uint8
	crt   [0x19]uint8
	attr  [0x15]uint8
	latch uint32 // the cell that was read last

	dac dac
	vbe vbe
}

// New returns a card whose video memory is MemorySize bytes of ram, from page first on.
func New(ram *mem.RAM, first mem.PFN, now func() event.Ticks) *Card {
	return &Card{memory: memory{ram, first}, now: now}
}

// decode turns a monochrome port into its colour twin. A real card answers at only one of the two, but
// SeaBIOS programs a monochrome mode before it selects those ports.
func decode(port uint16) uint16 {
	if port < portAttribute {
		return port + (0x3d0 - 0x3b0)
	}
	return port
}

// In reads one of the ports from PortBase on.
func (c *Card) In(port uint16) uint8 {
	switch decode(port) {
	case portAttribute:
		return c.attrIndex
	case portAttributeRead:
		return get(c.attr[:], c.attrIndex&attrIndexMask)
	case portMiscWrite:
		return 0
	case portSequencer:
		return c.seqIndex
	case portSequencerData:
		return get(c.seq[:], c.seqIndex)
	case portColorMask, portColorRead, portColorWrite, portColorData:
		return c.dac.in(port)
	case portMiscRead:
		return c.misc
	case portGraphics:
		return c.gfxIndex
	case portGraphicsData:
		return get(c.gfx[:], c.gfxIndex)
	case portCRT:
		return c.crtIndex
	case portCRTData:
		return get(c.crt[:], c.crtIndex)
	case portStatus:
		// Each read sees the other phase, so that a wait for the retrace or for its end is short.
		c.attrData = false
		c.status ^= statusRetrace
		return c.status
	}
	return 0xff
}

// Out writes one of those ports.
func (c *Card) Out(port uint16, v uint8) {
	switch decode(port) {
	case portAttribute:
		if c.attrData {
			set(c.attr[:], c.attrIndex&attrIndexMask, v)
		} else {
			c.attrIndex = v & (displayOn | attrIndexMask)
		}
		c.attrData = !c.attrData
	case portMiscWrite:
		c.misc = v
	case portSequencer:
		c.seqIndex = v & 7
	case portSequencerData:
		set(c.seq[:], c.seqIndex, v)
	case portColorMask, portColorRead, portColorWrite, portColorData:
		c.dac.out(port, v)
	case portGraphics:
		c.gfxIndex = v & 0xf
	case portGraphicsData:
		set(c.gfx[:], c.gfxIndex, v)
	case portCRT:
		c.crtIndex = v
	case portCRTData:
		c.setCRT(v)
	}
}

func (c *Card) setCRT(v uint8) {
	switch {
	case c.crtIndex > crtOverflow || c.crt[crtRetraceEnd]&protectTiming == 0:
		set(c.crt[:], c.crtIndex, v)
	case c.crtIndex == crtOverflow:
		c.crt[crtOverflow] = c.crt[crtOverflow]&^compareBit8 | v&compareBit8
	}
}

// get reads an indexed register; those that don't exist read as zero.
func get(registers []uint8, index uint8) uint8 {
	if int(index) < len(registers) {
		return registers[index]
	}
	return 0
}

func set(registers []uint8, index, v uint8) {
	if int(index) < len(registers) {
		registers[index] = v
	}
}

// Reset returns the registers to power-on, which blanks the screen. Video memory stays as it is.
func (c *Card) Reset() { c.registers = registers{} }

// State visits the registers. Video memory is the RAM's.
func (c *Card) State(s *state.Coder) {
	for _, v := range []*uint8{&c.misc, &c.status, &c.seqIndex, &c.gfxIndex, &c.crtIndex, &c.attrIndex} {
		state.U8(s, v)
	}
	s.Bool(&c.attrData)
	s.Fixed(c.seq[:])
	s.Fixed(c.gfx[:])
	s.Fixed(c.crt[:])
	s.Fixed(c.attr[:])
	state.U32(s, &c.latch)
	c.dac.state(s)
	c.vbe.state(s)
}
