// SPDX-License-Identifier: Apache-2.0

// Package jit translates x86-64 guest code for x86-64 hosts, with a software TLB. It is the second tier of
// docs/internals/engines.md: it runs kernels and all warm programs, and busy programs move on to package direct.
//
// The unit of translation is a trace: a path through one page of code, with one entry and many exits. In a
// trace, the guest's registers, vector registers and flags are the host's, and most instructions are the
// guest's own with other register numbers (package emit). The translator adds:
//
//	entry   subtract the trace's length from the steps left, and exit if too few are left
//	access  look up the host address in the TLB, or exit; accesses near one register share
//	        a lookup (windows.go)
//	exits   add back the steps not executed, and jump to the next trace: by a patched link
//	        within the page, a guarded link to another page (crosslink.go), or the jump cache
//
// Taken jumps cost more than long code. So a trace follows the direction that each branch took last
// (branchhistory.go), its lookups are inline, and a call predicts its return (returns.go). A hot loop looks
// up its pages only when it reaches their end (loop.go).
//
// Between traces the guest's flags are in Frame.Flags. In a trace they stay in the host's flags, and are
// rematerialized if a lookup has clobbered them (flags.go, rematerialize.go). Rare paths are out-of-line
// stubs (stubs.go). System calls and returns switch to the Frame of another privilege level without an exit
// to Go (switch.go). The x87 state is loaded on demand (x87.go).
//
// A settled kernel has pinned traces instead, which follow calls and returns across pages (pin.go, path.go).
//
// The host's RSP points to where the Frame ends and the TLB starts, so both have short addresses. RBP, R10
// and R11 are temps, and R15 counts the steps left. The guest's RSP and RBP are in R8 and R9. Its R8 to R11
// and R15, which compilers use least, are spilled to Frame.Spilled.
//
// # Why are software TLB lookups inline, and how are they avoided?
//
// Calling a thunk or guessing the page costs more in jumps than the seven instructions of a lookup. Instead, accesses
// near the same base register share a lookup, as do a load and a store to the same place. A loop with known strides
// computes once how many iterations fit in its current pages. That doubles its code, so only loops that are running
// when a time slice ends get it.
//
// # How are traces formed and laid out?
//
// An ordinary trace follows the direction that each branch last took, because the other direction costs a jump out and
// one back. It ends where another trace begins and does not follow calls into other pages, or a compiler's code would
// be translated several times over.
//
// Interpreters and databases run more code than the host's caches hold, so size matters. Traces are unaligned, the TLB
// is within reach of short displacements from the stack pointer, and rare stubs are kept apart from hot code. Spilled
// guest registers are loaded before use, because using them as memory operands is no faster.
//
// # How are returns and indirect jumps resolved?
//
// A call stores its host continuation in a slot chosen by the stack pointer, so a return only compares two addresses
// and the host can predict the jump. Everything else goes through the jump cache, which is four-way associative so that
// hot targets do not evict each other. A new process gets the known targets of each page of code at once. In a program,
// those are only the traces that an indirect jump has asked for, because each entry costs a cache miss when the process
// starts and another when it ends.
package jit

import (
	"tandem/internal/machine/jit/amd64"
	"tandem/internal/machine/x86/emit"
	"tandem/internal/machine/x86/isa"
)

// Layout has the offsets of the TLB's arrays from the stack pointer, and describes the vCPU and the host. An
// entry is a tag and a value of 8 bytes each, and the number of entries is a power of two. The slot of an
// address is va>>12 in Read and Write, and JumpIndex in Jumps.
type Layout struct {
	Read, Write, Jumps int32
	JumpEntries        int32

	// The second slot of each page, indexed by va>>12 ^ va>>19.
	ReadSecond, WriteSecond, SecondEntries int32

	// The pages that hold page tables, indexed by va>>12.
	Tables, TableEntries int32

	CPU Processor

	NoXSAVEOPT bool // the vCPUs lack that instruction

	emit.Host
}

// The host registers that never hold a guest register.
const (
	frame = amd64.RSP
	t0    = amd64.RBP // the address of a memory operand
	t1    = amd64.R10
	t2    = amd64.R11
	steps = amd64.R15
)

// spilledBit marks an entry of registerMap as an index into Frame.Spilled.
const spilledBit = 0x80

// registerMap says where each guest register is.
var registerMap = [16]amd64.Reg{
	isa.RAX: amd64.RAX, isa.RCX: amd64.RCX, isa.RDX: amd64.RDX, isa.RBX: amd64.RBX,
	isa.RSP: amd64.R8, isa.RBP: amd64.R9, isa.RSI: amd64.RSI, isa.RDI: amd64.RDI,
	isa.R8: spilledBit, isa.R9: spilledBit + 1, isa.R10: spilledBit + 2, isa.R11: spilledBit + 3,
	isa.R12: amd64.R12, isa.R13: amd64.R13, isa.R14: amd64.R14, isa.R15: spilledBit + 4,
}

// guestRSP is the host register that holds the guest's stack pointer.
const guestRSP = amd64.R8

// JumpWays is the associativity of the jump cache: an address may be at JumpIndex, or at that index ^ 1, 2 or
// 3. These slots are one cache line, which all targets in 32 bytes of code share.
const JumpWays = 4

// JumpIndex returns the first slot of an address in a jump cache with a number of entries.
func JumpIndex(va uint64, entries int) int { return int((va ^ va>>12) >> 3 & uint64(entries-1)) }

func at(off int32) amd64.Mem { return amd64.At(frame, off) }
