// SPDX-License-Identifier: Apache-2.0

package jit

import "tandem/machine/x86/isa"

// A 32-bit program under a 64-bit kernel is translated to 64-bit code. Go enters that code only while all
// segments are flat and the upper halves of the registers are 0, and every instruction keeps them so. An
// address of the form register + displacement is added up in 64 bits. If it should have wrapped around, it
// misses the TLB and the interpreter executes the instruction.

// The sizes in bytes of an address and of a stack slot.
const (
	longWord  = 8
	shortWord = 4
)

// supportsCompat reports whether an instruction of a 32-bit program can be translated as it is in 64-bit
// code.
func (t *translator) supportsCompat(in *isa.Inst) bool {
	if in.Flags&isa.Mem != 0 && (in.Addr < shortWord || in.Seg == isa.FS || in.Seg == isa.CS && in.Writes()) {
		return false
	}
	if in.Op == isa.VZEROUPPER && in.Flags&isa.Long != 0 { // VZEROALL
		return false
	}
	s := specialOf(in)
	return s == nil || s.needs == vectorsOn || in.Op == isa.CLD || in.Op == isa.STD || in.Op == isa.RDTSC
}
