// SPDX-License-Identifier: Apache-2.0

// Package emit writes the host code that both x86 translators need, package jit and package direct.
//
// Guest and host have the same instruction set, so most of a translation is the guest's own
// instructions with other operands. This package knows which instructions the host executes exactly as
// the interpreter does (supported.go, x87.go), and re-encodes them (copy.go, evex.go, compat.go). The few
// that the host lacks or computes differently are synthesized from others (synthesize.go, estimate.go, sha.go). It also
// defines how translated code and Go hand over flags, vector registers, the x87 FPU and the time
// (flags.go, state.go), and it can record a listing of what was generated (listing.go).
//
// The package knows nothing about register allocation, guest memory or control flow. Each translator
// decides those, and embeds an Emitter of its own. docs/internals/engines.md has the overview.
//
// # Why is x86 code copied instead of translated through an intermediate form?
//
// A copied instruction with renumbered registers stays one instruction. Guest flags stay in the host's flags until a
// lookup overwrites them. If they turn out to be needed, the comparison is executed again, which is cheaper than saving
// them every time. 32-bit programs can be copied too, because their segments are flat. Wrap-around at 4 GiB and unusual
// segments are interpreted.
//
// # Why are some vector instructions built from others?
//
// Guests have the SHA instructions on every host, so that they can fail over anywhere, and interpreting them would be
// far too slow. Sequences of SSE instructions leave flags and general registers alone, so both translators share them.
// Dot products are built from multiplications and additions, because Intel and AMD propagate NaNs differently in them.
package emit

import (
	"tandem/internal/machine/jit/amd64"
	"tandem/internal/machine/x86/isa"
)

// Host describes the processor that runs translated code.
type Host struct {
	SHA      bool // it has the SHA extensions; otherwise they are synthesized
	FastLoop bool // its LOOP instruction is fast
	X87      bool // x87 and MMX instructions may be copied

	// AVX512At is the offset of the guest's AVX-512 registers from its YMM registers, or 0 if the guest
	// has no AVX-512.
	AVX512At int32
}

// An Emitter is an assembler that writes into a code cache and can copy guest instructions.
type Emitter struct {
	amd64.Asm
	Host

	// RW and RX are the writable and the executable view of the code cache. Origin is the offset of
	// Code[0] in the cache.
	RW     []byte
	RX     uintptr
	Origin int

	// Compat is set while the guest's code is 32-bit code, in compatibility mode or in protected mode.
	Compat bool

	// UnmaskedX87 is set while the translation must expect unmasked x87 exceptions: see MustMask.
	UnmaskedX87 bool

	// KnownMXCSR is the address of a copy of MXCSR that translated code may update, or nil if the translator
	// keeps none. The copy may lack exception flags that were set since.
	KnownMXCSR *amd64.Mem

	// OnListing receives a listing of each translation, unless it is nil.
	OnListing func(*Listing)

	listing *Listing // of the current translation, or nil
	probed  [isa.NumOps]verdict
}

// Here returns the offset in the code cache of the next byte to be written.
func (e *Emitter) Here() int { return e.Origin + len(e.Code) }

// JumpTo writes a jump or call to an offset in the code cache.
func (e *Emitter) JumpTo(op amd64.Rel32, to int) { e.Jump32(op, int32(to-e.Here()-amd64.Rel32Len)) }

// Decode decodes the guest instruction at the start of code, and reports whether code holds all of it.
func (e *Emitter) Decode(in *isa.Inst, code []byte) bool {
	switch {
	case e.Compat:
		return e.decodeCompat(in, code)
	case e.AVX512At != 0:
		return isa.DecodeWide(in, code, isa.Bits64)
	}
	return isa.DecodeTo(in, code, isa.Bits64)
}

func bit(b bool) uint16 {
	if b {
		return 1
	}
	return 0
}
