// SPDX-License-Identifier: Apache-2.0

package core

// MMU is the host's. It shows pages of a machine's RAM at further addresses, where translated code need not look for them. What
// reports false, or returns nothing, was refused: the machine then does without.
type MMU interface {
	// Code is memory for that code, with a writable view and an executable one. An instruction there that faults goes on at rx, with
	// its own address at [R11] and the one that it asked for at [R11+8].
	Code() (rw []byte, rx uintptr)
	// Catch has an instruction that faults in other code go on at a thunk, with its own address in R10 and the address
	// that it accessed in R11.
	Catch(begin, size, thunk uintptr) bool
	// Low is LowSize bytes below 2 GiB.
	Low() []byte

	// Reserve returns n addresses, from a multiple of 2 MiB on, at which each access faults. Free gives them back, with all that is there.
	Reserve(n uintptr) uintptr
	Free(at uintptr)
	// Provide puts zeros at some of them.
	Provide(at, n uintptr) []byte
	// Map puts RAM there, from an offset on. Protect says anew whether that may be stored to, and Unmap takes it away.
	Map(at, n uintptr, off uint64, stores bool) bool
	Protect(at, n uintptr, stores bool) bool
	Unmap(at, n uintptr) bool
	// Pieces is how many runs of pages there may be, and gaps between them.
	Pieces() int
	// Price is how many nanoseconds a call of Map takes on this host. It may change at any time.
	Price() int64
}

// LowSize is that of MMU.Low.
const LowSize = 2 << 20

// KernelTableSize is how much at the end of MMU.Low belongs to the map of the guest's kernel.
const KernelTableSize = 512 << 10
