// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"unsafe"

	"tandem/machine/core"
	"tandem/machine/jit/native"
	"tandem/machine/x86/emit"
)

// frameOf is what translated code finds around its register frame. Before and behind it each access faults.
type frameOf struct {
	calls   [maxCalls]call
	pages   [maxPages]whereabouts // by number
	numbers [numNumbers]uint16    // of pages, by numberIndex

	_ [pageSize - unsafe.Sizeof(registers{})]byte
	registers
	zones [numZones]uint64 // what is to be added to an address, or noZone
}

// registers are the guest's and what goes with them.
type registers struct {
	host                   [16]uint64 // the host's, while Go runs
	target                 uint64     // where the thunk enter goes on
	native                 uint64     // Go's stack pointer
	vectors, upper, shared uint64     // see Processor
	flags                  uint64     // as emit.Pack has them
	gs                     uint64     // the distance of the stack's zone
	end, aux               uint64     // Shared.End for the register steps, and Processor.Aux
	mxcsr, goMXCSR         uint32
	defined                [2][256]uint16 // the flags that are, after a shift of 32 and of 64 bits by so many
	kept                   emit.Scratch

	// Within reach of short displacements.
	home       [16]uint64 // the guest's registers that have no seat
	pc         uint64     // the instruction that left; frame points here
	address    uint64     // the host's, at which it faulted
	fs, hostFS uint64     // the base, and where the host has that
	stack      uint64     // 0 less the number of the stack's zone
	count      uint64     // of the last shift by CL
	unlent     uint64     // 0 while the host's x87 unit is the guest's
	control    uint64     // that unit's word
	spill      [4]uint64
}

// call is one that has not returned: the host's address to return to, and the guest's.
type call struct{ code, _ uint64 }

// whereabouts are those of a page of code in a Space.
type whereabouts struct {
	va    uint64 // where it is, or where other pages expect it
	minus uint64 // 0 less that if it is bound, else unbound
	host  uint64 // the host's address for va if it is bound, else 0
}

// lookups is where jumps find code by its address. All Spaces share it, for that code checks whether it is meant: see branch.go.
type lookups struct {
	first [1 << 16]uint64 // by firstIndex
	all   [numTargets]struct{ key, at uint32 }
}

// Places, from frame. Sound: the compiler computes them.
const (
	frameAt   = int32(unsafe.Offsetof(frameOf{}.pc))
	bottomAt  = int32(unsafe.Offsetof(frameOf{}.calls)) + 16*(maxCalls-deepest) - frameAt
	pagesAt   = int32(unsafe.Offsetof(frameOf{}.pages)) - frameAt
	numbersAt = int32(unsafe.Offsetof(frameOf{}.numbers)) - frameAt
	zonesAt   = int32(unsafe.Offsetof(frameOf{}.zones)) - frameAt
	hostAt    = int32(unsafe.Offsetof(frameOf{}.host)) - frameAt
	targetAt  = int32(unsafe.Offsetof(frameOf{}.target)) - frameAt
	nativeAt  = int32(unsafe.Offsetof(frameOf{}.native)) - frameAt
	vectorsAt = int32(unsafe.Offsetof(frameOf{}.vectors)) - frameAt
	upperAt   = int32(unsafe.Offsetof(frameOf{}.upper)) - frameAt
	sharedAt  = int32(unsafe.Offsetof(frameOf{}.shared)) - frameAt
	flagsAt   = int32(unsafe.Offsetof(frameOf{}.flags)) - frameAt
	gsAt      = int32(unsafe.Offsetof(frameOf{}.gs)) - frameAt
	endAt     = int32(unsafe.Offsetof(frameOf{}.end)) - frameAt
	auxAt     = int32(unsafe.Offsetof(frameOf{}.aux)) - frameAt
	mxcsrAt   = int32(unsafe.Offsetof(frameOf{}.mxcsr)) - frameAt
	goMXCSRAt = int32(unsafe.Offsetof(frameOf{}.goMXCSR)) - frameAt
	definedAt = int32(unsafe.Offsetof(frameOf{}.defined)) - frameAt
	keptAt    = int32(unsafe.Offsetof(frameOf{}.kept)) - frameAt
	homeAt    = int32(unsafe.Offsetof(frameOf{}.home)) - frameAt
	fsAt      = int32(unsafe.Offsetof(frameOf{}.fs)) - frameAt
	hostFSAt  = int32(unsafe.Offsetof(frameOf{}.hostFS)) - frameAt
	stackAt   = int32(unsafe.Offsetof(frameOf{}.stack)) - frameAt
	countAt   = int32(unsafe.Offsetof(frameOf{}.count)) - frameAt
	unlentAt  = int32(unsafe.Offsetof(frameOf{}.unlent)) - frameAt
	controlAt = int32(unsafe.Offsetof(frameOf{}.control)) - frameAt
	spillAt   = int32(unsafe.Offsetof(frameOf{}.spill)) - frameAt

	frameSize = unsafe.Sizeof(frameOf{})

	vaAt      = int32(unsafe.Offsetof(whereabouts{}.va))
	minusAt   = int32(unsafe.Offsetof(whereabouts{}.minus))
	boundAt   = int32(unsafe.Offsetof(whereabouts{}.host))
	pageApart = int32(unsafe.Sizeof(whereabouts{}))
)

// The register frame is a count for shifts, the zones end with a page, and the lookups fit.
const (
	_ = -uint(frameAt%64 ^ zoneShift)
	_ = -(frameSize % pageSize)
	_ = core.LowSize - unsafe.Sizeof(lookups{})
)

// overlay takes memory of the host for a T. Sound: that is not Go's, and no T has pointers.
func overlay[T frameOf | lookups](b []byte) *T { return (*T)(unsafe.Pointer(&b[0])) }

// addressOf is for translated code. Sound: who runs that keeps p alive, and Go doesn't move what is on its heap.
func addressOf[T any](p *T) uint64 { return uint64(uintptr(unsafe.Pointer(p))) }

// enter runs translated code. Sound: it writes to the frame, to what that has the addresses of, and to guest RAM.
func (f *frameOf) enter(thunk uintptr, steps uint64) uint64 {
	return native.EnterCopied(thunk, unsafe.Pointer(&f.pc), steps)
}
