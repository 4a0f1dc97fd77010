// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"unsafe"

	"tandem/internal/machine/x86/emit"
)

// Frame is the data that translated code addresses below its stack pointer. The TLB's arrays follow in the
// same object, at the offsets in Layout. The Frame holds addresses that the garbage collector does not see,
// so whoever enters translated code must keep their objects alive.
type Frame struct {
	// TargetPages has the address of each target page of cross-page links, by number, or NoPage.
	TargetPages [NumTargetPages]uint64

	HasReturns bool                  // returns may have entries
	returns    [numReturns][2]uint64 // see predictReturn

	// Dropped counts invalidations of TLB entries. A trace that exited for a lookup must not resume if the
	// count has changed, because its windows may be stale.
	Dropped uint64

	// ShiftMasks has the flags that a shift and a rotation define, by count.
	ShiftMasks [2][64]uint16

	// indexBits has the bits of an address that select its TLB slot, for loads and for stores: see
	// carrychain.go.
	indexBits [2]uint64

	Watched  [4][2]uint64 // the first and the last byte of each data breakpoint
	lastByte uint64       // of the access that a thunk looks up

	split [1 + 2*maxSplit/8]uint64 // an address, and a copy of the bytes around a page boundary

	Target  uint64 // where the entry thunk jumps to
	Address uint64 // the guest address that missed
	mxcsr   uint32 // the guest's MXCSR, with all exceptions masked
	GoMXCSR uint32 // the MXCSR that Go expects
	Regs    uint64 // the address of the guest's general registers
	Vectors uint64 // the address of the guest's vector registers
	goRSP   uint64 // Go's stack pointer
	Upper   uint64 // not 0 if any upper half of a vector register is not 0

	// The offset from guest to host addresses for each base's window, for loads and for stores, while a trace
	// runs.
	windows [2][numBases]uint64

	savedVectors            [3][4]uint64 // vector registers, during speculate and gather
	vectorTemps             emit.Scratch // see emit.Synthesize
	mxcsrBefore, mxcsrAfter uint32       // around a speculated instruction
	unmasked                uint32       // 0 unless the guest has unmasked an SSE exception: see exceptions.go

	globals [maxGlobals]uint64 // the host addresses of pages: see globals.go

	zones [numZoneBases]uint64 // what loadZoneOf has found for each base: see mapped.go

	limit uint64 // the fewest steps left with which a loop may iterate: see loop.go

	// The state at the last fault of a mapped access: see mapped.go.
	faultPC, faultFlags uint64
	FaultAddress        uint64 // the host address

	ExitRecord uint64 // the address of the last exit's record

	// The following fields are within reach of 8-bit displacements.
	pageMask  uint64    // the bits of an address that select its page
	slotMasks [2]uint32 // the masks of firstSlot, for loads and for stores
	scratch   [3]uint64 // operands, while a second address is looked up
	kept      uint64    // an operand for rematerialize
	Spilled   [5]uint64 // the guest registers that have no host register: see registerMap
	Flags     uint64    // the arithmetic flags, in the form of emit.Pack
	Page      uint64    // the guest address of the page of code that is running
	FS, GS    uint64    // the segment bases

	_ uint64 // a call of a thunk pushes its return address here
}

// The offsets of the Frame's fields from the stack pointer. Sound: the compiler computes them.
const (
	stackAt        = int32(unsafe.Sizeof(Frame{}))
	spilledAt      = int32(unsafe.Offsetof(Frame{}.Spilled)) - stackAt
	flagsAt        = int32(unsafe.Offsetof(Frame{}.Flags)) - stackAt
	pageAt         = int32(unsafe.Offsetof(Frame{}.Page)) - stackAt
	fsAt           = int32(unsafe.Offsetof(Frame{}.FS)) - stackAt
	gsAt           = int32(unsafe.Offsetof(Frame{}.GS)) - stackAt
	scratchAt      = int32(unsafe.Offsetof(Frame{}.scratch)) - stackAt
	targetAt       = int32(unsafe.Offsetof(Frame{}.Target)) - stackAt
	addressAt      = int32(unsafe.Offsetof(Frame{}.Address)) - stackAt
	exitRecordAt   = int32(unsafe.Offsetof(Frame{}.ExitRecord)) - stackAt
	mxcsrAt        = int32(unsafe.Offsetof(Frame{}.mxcsr)) - stackAt
	unmaskedAt     = int32(unsafe.Offsetof(Frame{}.unmasked)) - stackAt
	savedVectorsAt = int32(unsafe.Offsetof(Frame{}.savedVectors)) - stackAt
	vectorTempsAt  = int32(unsafe.Offsetof(Frame{}.vectorTemps)) - stackAt
	globalsAt      = int32(unsafe.Offsetof(Frame{}.globals)) - stackAt
	mxcsrBeforeAt  = int32(unsafe.Offsetof(Frame{}.mxcsrBefore)) - stackAt
	mxcsrAfterAt   = int32(unsafe.Offsetof(Frame{}.mxcsrAfter)) - stackAt
	goMXCSRAt      = int32(unsafe.Offsetof(Frame{}.GoMXCSR)) - stackAt
	regsAt         = int32(unsafe.Offsetof(Frame{}.Regs)) - stackAt
	vectorsAt      = int32(unsafe.Offsetof(Frame{}.Vectors)) - stackAt
	goRSPAt        = int32(unsafe.Offsetof(Frame{}.goRSP)) - stackAt
	upperAt        = int32(unsafe.Offsetof(Frame{}.Upper)) - stackAt
	zonesAt        = int32(unsafe.Offsetof(Frame{}.zones)) - stackAt
	limitAt        = int32(unsafe.Offsetof(Frame{}.limit)) - stackAt
	keptAt         = int32(unsafe.Offsetof(Frame{}.kept)) - stackAt
	splitAt        = int32(unsafe.Offsetof(Frame{}.split)) - stackAt
	windowsAt      = int32(unsafe.Offsetof(Frame{}.windows)) - stackAt
	faultPCAt      = int32(unsafe.Offsetof(Frame{}.faultPC)) - stackAt
	faultFlagsAt   = int32(unsafe.Offsetof(Frame{}.faultFlags)) - stackAt
	faultAddressAt = int32(unsafe.Offsetof(Frame{}.FaultAddress)) - stackAt
	hasReturnsAt   = int32(unsafe.Offsetof(Frame{}.HasReturns)) - stackAt
	returnsAt      = int32(unsafe.Offsetof(Frame{}.returns)) - stackAt
	targetPagesAt  = int32(unsafe.Offsetof(Frame{}.TargetPages)) - stackAt
	indexBitsAt    = int32(unsafe.Offsetof(Frame{}.indexBits)) - stackAt
	pageMaskAt     = int32(unsafe.Offsetof(Frame{}.pageMask)) - stackAt
	watchedAt      = int32(unsafe.Offsetof(Frame{}.Watched)) - stackAt
	lastByteAt     = int32(unsafe.Offsetof(Frame{}.lastByte)) - stackAt
	slotMasksAt    = int32(unsafe.Offsetof(Frame{}.slotMasks)) - stackAt
	shiftMasksAt   = int32(unsafe.Offsetof(Frame{}.ShiftMasks)) - stackAt
)

// Every TLB lookup uses these two fields, so they must be within reach of 8-bit displacements.
const _ = uint32(pageMaskAt+128) + uint32(slotMasksAt+128)

// StackAt is the offset in a Frame that the stack pointer points to.
const StackAt = stackAt

// Stack returns the stack pointer for translated code. Sound: it is the end of the Frame, and the enclosing
// object continues after it.
func (f *Frame) Stack() unsafe.Pointer { return unsafe.Add(unsafe.Pointer(f), stackAt) }
