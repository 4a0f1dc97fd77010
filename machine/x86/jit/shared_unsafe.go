// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"unsafe"

	"tandem/machine/x86/emit"
)

// Shared is what Go tells translated code, in whatever context that is, or is told by it.
type Shared struct {
	emit.Shared

	// Partners are the Frames of contexts, as Frame.Place tells them, or 0: see switch.go. Entry is that
	// of Kernel if SYSCALL may go there. Now is the Frame that translated code changed to, or 0.
	Partners   [NumPartners]uint64
	Entry, Now uint64
	// What SYSCALL and SYSRET load into CS and SS, as the processor keeps it.
	KernelSegments, ProgramSegments [3]uint64
}

// Places of its fields. Sound: the compiler computes them.
const (
	partnersAt = int32(unsafe.Offsetof(Shared{}.Partners))
	entryAt    = int32(unsafe.Offsetof(Shared{}.Entry))
	nowAt      = int32(unsafe.Offsetof(Shared{}.Now))

	kernelSegmentsAt  = int32(unsafe.Offsetof(Shared{}.KernelSegments))
	programSegmentsAt = int32(unsafe.Offsetof(Shared{}.ProgramSegments))
)

// Place is the Frame's address as translated code has it. Sound: it is kept as a number, while the
// processor keeps the context alive.
func (f *Frame) Place() uint64 { return uint64(uintptr(f.Stack())) }
