// SPDX-License-Identifier: Apache-2.0

package virt

// The address map of the board: that of QEMU's virt.
const (
	romBase        = 0x1000 // reset vector
	testBase       = 0x10_0000
	rtcBase        = 0x10_1000
	watchdogBase   = 0x10_2000 // QEMU has nothing there
	generationBase = 0x10_3000 // nor there
	clintBase      = 0x200_0000
	plicBase       = 0xc00_0000
	uartBase       = 0x1000_0000
	virtioBase     = 0x1000_1000 // slot i is at virtioBase + i*virtioSize
	buttonBase     = 0x1000_9000 // the power button, behind the last slot; QEMU has nothing there
	// balloonBase is that of the memory balloon; nor there.
	balloonBase = 0x1000_a000
	agentBase   = 0x1000_b000
	ramBase     = 0x8000_0000

	romSize    = 0xf000
	virtioSize = 0x1000
)

// Interrupt sources of the PLIC.
const (
	virtioIRQ     = 1 // of slot 0; slot i has virtioIRQ + i
	buttonIRQ     = 9
	uartIRQ       = 10
	rtcIRQ        = 11
	balloonIRQ    = 12
	agentIRQ      = 13
	generationIRQ = 14
)

const (
	uartClock = 3_686_400
	// blockSize is that of the cache-block instructions (Zicbom, Zicboz, Zicbop), in bytes.
	blockSize = 64
)
