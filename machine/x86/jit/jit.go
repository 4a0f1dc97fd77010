// SPDX-License-Identifier: Apache-2.0

// Package jit translates x86-64 guests for x86-64 hosts: it copies their instructions. Busy programs go on to package direct.
//
// A trace is a run of instructions of one page of code that begins at one place and may
// leave at many. In it the guest's registers are registers of the host, its vector registers
// and flags those of the host, and most instructions are the guest's own bytes with other
// register numbers. What is added:
//
//	head   steps left -= length of the trace; too few: leave
//	access the guest's address → the host's, once for all that lie around a register (windows.go):
//	       by a look into the TLB, or the trace leaves (Miss)
//	exits  steps left += those not executed; jump to the next trace, patched once it is there: within a page
//	       by a link, to another page by a bridge (bridge.go), and by a look-up where only the guest knows where to
//
// What jumps is dear, more so than what is long. So a trace goes the way that the guest took last (ways.go), its look-ups are in
// line, and a call tells its return where to go on (returns.go). A loop that is at work looks for its pages only when it comes to their
// end (loop.go).
//
// Between traces the guest's flags are in Frame.Flags; in a trace they stay where they are, and
// are made again where a page check took them (flags.go, remake.go). What is seldom executed is out of line
// (aside.go). System calls and their like change to the Frame of another privilege (switch.go). Go lends the x87 unit (floating.go).
//
// The host's registers: RSP points to where the Frame ends and the TLB begins, so that code for both is short. RBP, R10 and R11
// are free, R15 counts the steps left. The guest's RSP and RBP are R8 and R9, and its R8 to R11 and R15, which compilers use
// least, are in Frame.Home.
package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// Layout tells where the arrays of a TLB are, from the stack pointer: entries of tag and
// value, 16 bytes each. Their numbers are powers of two. The place of an address in Read and
// Write is va>>12, in Jumps JumpIndex.
type Layout struct {
	Read, Write, Jumps int32
	JumpEntries        int32

	// Second places of pages, by va>>12 ^ va>>19.
	ReadSecond, WriteSecond, SecondEntries int32

	// Pages of page tables, by va>>12.
	Tables, TableEntries int32

	CPU Processor

	emit.Host
}

// The host's registers that are not the guest's.
const (
	frame = amd64.RSP
	t0    = amd64.RBP // the address of a memory operand
	t1    = amd64.R10
	t2    = amd64.R11
	steps = amd64.R15
)

// inFrame marks a register of the guest that is in Frame.Home, at the number behind it.
const inFrame = 0x80

// homes are where the guest's registers are, by number.
var homes = [16]amd64.Reg{
	isa.RAX: amd64.RAX, isa.RCX: amd64.RCX, isa.RDX: amd64.RDX, isa.RBX: amd64.RBX,
	isa.RSP: amd64.R8, isa.RBP: amd64.R9, isa.RSI: amd64.RSI, isa.RDI: amd64.RDI,
	isa.R8: inFrame, isa.R9: inFrame + 1, isa.R10: inFrame + 2, isa.R11: inFrame + 3,
	isa.R12: amd64.R12, isa.R13: amd64.R13, isa.R14: amd64.R14, isa.R15: inFrame + 4,
}

// guestRSP is the guest's stack pointer.
const guestRSP = amd64.R8

// JumpWays is how many places of a jump cache an address has: JumpIndex, and that ^ 1, 2, 3. They are one line of the
// processor's cache, and so are those of all targets in 32 bytes of code.
const JumpWays = 4

// JumpIndex is the first place of an address in a jump cache of so many entries.
func JumpIndex(va uint64, entries int) int { return int((va ^ va>>12) >> 3 & uint64(entries-1)) }

func at(off int32) amd64.Mem { return amd64.At(frame, off) }
