// SPDX-License-Identifier: Apache-2.0

// Package wide computes the instructions of AVX-512 by having the host execute them: each with registers and a memory
// operand of its own, whatever the guest's are. So no register of Go's is touched, no address of the guest's is used, and
// one piece of code serves all instructions that differ in registers only.
//
//	reg   ZMM0, K0 or RAX        memory   [RBX], which is Code.Memory
//	vvvv  ZMM1 or K1             mask     K3
//	rm    ZMM2, K2 or RDX
//
// What isa.DecodeWide has decoded the host can execute: that is the decoder's promise, and TestAll holds it to that.
//
// # Why is AVX-512 optional, and computed by the host even in the interpreter?
//
// A VM with AVX-512 is tied to hosts that have it, and few guests benefit. Since such a host is always present, the
// interpreter has it execute the instruction, instead of implementing some 700 operations in Go. Masked accesses,
// gathers and scatters are done in Go, so that a fault leaves the other elements alone. So are VRCP14PS and VRSQRT14PS,
// on which vendors need not agree.
package wide

import "tandem/internal/machine/x86/isa"

// Operands are what an instruction finds and leaves, by the field that names it.
type Operands struct {
	Vector  [3][8]uint64 // ModRM.reg, vvvv, ModRM.rm
	Mask    [4]uint64    // the same, and the mask of the elements
	General [2]uint64    // ModRM.reg, ModRM.rm
	Flags   uint64       // arithmetic ones: OF is bit 0, those of LAHF are bits 8 to 15
	MXCSR   uint32       // exceptions must be masked
	host    uint32
}

// Fields of an instruction: indices of Operands.
const (
	Reg = iota
	V
	RM
)

// Size is how much memory for code a Code takes.
const Size = 64 << 10

const (
	thunkSize   = 16
	operandSize = 64
	regRM       = 0xc0 | RM
	memoryRM    = 3 // RBX
)

// Code holds the instructions that were executed so far.
type Code struct {
	// Memory is the memory operand: aligned, as some want it.
	Memory *[8]uint64

	rw     []byte
	base   uintptr // of the executable view
	places map[key]int
}

type key struct {
	how    isa.Encoded
	memory bool
}

// New returns a Code in memory with a writable and an executable view, of Size bytes from a multiple of 64 on.
func New(rw []byte, rx uintptr) *Code {
	return &Code{Memory: operand(rw), rw: rw[operandSize:], base: rx + operandSize, places: map[key]int{}}
}

// Run executes an instruction, which isa.DecodeWide has decoded.
func (c *Code) Run(in *isa.Inst, x *Operands) {
	k := key{isa.Encoded(in.Imm).AnyMask(), in.Flags&isa.Mem != 0}
	at, ok := c.places[k]
	if !ok {
		if len(c.places) == len(c.rw)/thunkSize {
			clear(c.places)
		}
		at = len(c.places) * thunkSize
		c.places[k] = at
		copy(c.rw[at:], append(encode(k), 0xc3)) // ret
	}
	x.host = 0x1f80
	run(c.base+uintptr(at), x, c.Memory)
}

// Kinds is how many different instructions are held.
func (c *Code) Kinds() int { return len(c.places) }

// encode writes an instruction with our registers.
func encode(k key) (b []byte) {
	e := k.how
	places := e.Places(k.memory)
	modrm := byte(regRM)
	if k.memory {
		modrm = memoryRM
	}
	if places[Reg] == isa.Nothing {
		modrm |= e.Digit() << 3
	}
	vvvv := byte(15)
	if places[V] != isa.Nothing {
		vvvv = 15 - V
	}
	switch e.Encoding() {
	case isa.ByEVEX:
		mask := byte(0)
		if e.Mask() != 0 {
			mask = 3
		}
		b = append(b, 0x62, 0xf0|e.Map(), e.W()<<7|vvvv<<3|4|e.Prefix(), e.Last(k.memory)|8|mask)
	case isa.ByVEX:
		b = append(b, 0xc4, 0xe0|e.Map(), e.W()<<7|vvvv<<3|e.Length()<<2|e.Prefix())
	default:
		b = append(b, 0x66, 0x0f, [...]byte{2: 0x38, 3: 0x3a}[e.Map()])
	}
	b = append(b, e.Opcode(), modrm)
	if e.HasImmediate() {
		b = append(b, e.Immediate())
	}
	return b
}

// FlagsOf turns Operands.Flags into those of RFLAGS.
func FlagsOf(f uint64) uint64 { return f>>8&isa.Arithmetic&0xff | f&1<<11 }
