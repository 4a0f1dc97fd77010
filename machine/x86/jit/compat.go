// SPDX-License-Identifier: Apache-2.0

package jit

import "tandem/machine/x86/isa"

// Programs for 32 bits, in 64-bit systems, are copied into 64-bit code. Go enters it while all segments are flat and the upper halves of
// the registers are 0, which every instruction leaves so. An address that is a register and a displacement is added up in
// 64 bits: one that should have come round is in no TLB, and so the interpreter's.

// Words are addresses, and what lies on the stack.
const (
	longWord  = 8
	shortWord = 4
)

// copiesCompat reports whether an instruction of such a program may be as in 64-bit code.
func (t *translator) copiesCompat(in *isa.Inst) bool {
	if in.Flags&isa.Mem != 0 && (in.Addr < shortWord || in.Seg == isa.FS || in.Seg == isa.CS && in.Writes()) {
		return false
	}
	if in.Op == isa.VZEROUPPER && in.Flags&isa.Long != 0 { // VZEROALL
		return false
	}
	s := systemOf(in)
	return s == nil || s.who == floats || in.Op == isa.CLD || in.Op == isa.STD || in.Op == isa.RDTSC
}
