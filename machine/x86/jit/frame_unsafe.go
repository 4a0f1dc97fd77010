// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"unsafe"

	"tandem/machine/x86/emit"
)

// Frame is what translated code finds below its stack pointer. The arrays of the TLB follow in the same object, where
// Layout says. It holds no pointer that the garbage collector knows: whoever enters translated code keeps alive what the
// addresses stand for.
type Frame struct {
	// Landings are the addresses of the pages that bridges lead to, by their numbers, or NoPage.
	Landings [NumLandings]uint64

	Ran     bool                  // whether any of returns may be in use
	returns [numReturns][2]uint64 // see expect

	// Dropped counts pages that are no longer what a trace may have found out: one that has left
	// for a look-up must not go on then.
	Dropped uint64

	// Masks are the flags that a shift and a rotation by a number of bits define.
	Masks [2][64]uint16

	// entries are the bits of an address that say at which places of the TLB its page is, for loads and stores: see quiet.go.
	entries [2]uint64

	split [1 + 2*maxSplit/8]uint64 // an address, and the bytes around there

	Target  uint64 // where Enter goes on
	Address uint64 // the guest's, that missed
	mxcsr   uint32 // the guest's, with all exceptions masked
	Host    uint32 // Go's
	Regs    uint64 // address of the guest's general registers
	Vectors uint64 // and of its vector registers
	native  uint64 // the host's stack pointer
	Upper   uint64 // not 0 if an upper half of a vector register is not 0

	// What is to be added to the addresses of each base's window, for loads and stores, while a trace runs.
	found [2][numBases]uint64

	spilled [3][4]uint64 // vector registers, while an instruction is tried or estimated
	temps   emit.Scratch // see emit.Synthesize
	was, is uint32       // MXCSR before and after it
	open    uint32       // exceptions of floating point that the guest wants to take

	globals [maxGlobals]uint64 // the host's addresses of pages, see globals.go

	limit uint64 // the steps that must be left, see loop.go

	Site uint64 // behind the call that left

	// Within reach of short displacements.
	page   uint64    // the bits of an address that say in which page it is
	places [2]uint32 // those that say at which place of the TLB that is, for loads and stores, where place has them
	spill  [3]uint64 // operands while a further address is looked up
	kept   uint64    // an operand, for remake
	Home   [5]uint64 // the guest's registers that have none of the host: see homes
	Flags  uint64    // arithmetic flags: OF is bit 0, those of LAHF are bits 8 to 15
	Page   uint64    // the guest's address of the page of code that is executed
	FS, GS uint64    // bases

	_ uint64 // calls of thunks push here
}

// Places of the Frame's fields, from its stack pointer. Sound: the compiler computes them.
const (
	stackAt    = int32(unsafe.Sizeof(Frame{}))
	homeAt     = int32(unsafe.Offsetof(Frame{}.Home)) - stackAt
	flagsAt    = int32(unsafe.Offsetof(Frame{}.Flags)) - stackAt
	pageAt     = int32(unsafe.Offsetof(Frame{}.Page)) - stackAt
	fsAt       = int32(unsafe.Offsetof(Frame{}.FS)) - stackAt
	gsAt       = int32(unsafe.Offsetof(Frame{}.GS)) - stackAt
	spillAt    = int32(unsafe.Offsetof(Frame{}.spill)) - stackAt
	targetAt   = int32(unsafe.Offsetof(Frame{}.Target)) - stackAt
	addressAt  = int32(unsafe.Offsetof(Frame{}.Address)) - stackAt
	siteAt     = int32(unsafe.Offsetof(Frame{}.Site)) - stackAt
	mxcsrAt    = int32(unsafe.Offsetof(Frame{}.mxcsr)) - stackAt
	openAt     = int32(unsafe.Offsetof(Frame{}.open)) - stackAt
	spilledAt  = int32(unsafe.Offsetof(Frame{}.spilled)) - stackAt
	tempsAt    = int32(unsafe.Offsetof(Frame{}.temps)) - stackAt
	globalsAt  = int32(unsafe.Offsetof(Frame{}.globals)) - stackAt
	wasAt      = int32(unsafe.Offsetof(Frame{}.was)) - stackAt
	isAt       = int32(unsafe.Offsetof(Frame{}.is)) - stackAt
	hostAt     = int32(unsafe.Offsetof(Frame{}.Host)) - stackAt
	regsAt     = int32(unsafe.Offsetof(Frame{}.Regs)) - stackAt
	vectorsAt  = int32(unsafe.Offsetof(Frame{}.Vectors)) - stackAt
	nativeAt   = int32(unsafe.Offsetof(Frame{}.native)) - stackAt
	upperAt    = int32(unsafe.Offsetof(Frame{}.Upper)) - stackAt
	limitAt    = int32(unsafe.Offsetof(Frame{}.limit)) - stackAt
	keptAt     = int32(unsafe.Offsetof(Frame{}.kept)) - stackAt
	splitAt    = int32(unsafe.Offsetof(Frame{}.split)) - stackAt
	foundAt    = int32(unsafe.Offsetof(Frame{}.found)) - stackAt
	ranAt      = int32(unsafe.Offsetof(Frame{}.Ran)) - stackAt
	returnsAt  = int32(unsafe.Offsetof(Frame{}.returns)) - stackAt
	landingsAt = int32(unsafe.Offsetof(Frame{}.Landings)) - stackAt
	entriesAt  = int32(unsafe.Offsetof(Frame{}.entries)) - stackAt
	maskAt     = int32(unsafe.Offsetof(Frame{}.page)) - stackAt
	placesAt   = int32(unsafe.Offsetof(Frame{}.places)) - stackAt
	masksAt    = int32(unsafe.Offsetof(Frame{}.Masks)) - stackAt
)

// Each look-up names these two, and would be longer if they were farther away.
const _ = uint32(maskAt+128) + uint32(placesAt+128)

// StackAt is where the stack pointer points to, in a Frame.
const StackAt = stackAt

// Stack is what the stack pointer is there. Sound: it is the end of the Frame, behind which its object goes on.
func (f *Frame) Stack() unsafe.Pointer { return unsafe.Add(unsafe.Pointer(f), stackAt) }
