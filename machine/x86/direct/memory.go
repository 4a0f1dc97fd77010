// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"math/bits"

	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// No access of the guest leaves its Space. Each adds the distance of a zone to an address that is less than a fringe away from that:
//
//   - The upper half of the address, or of its base, has chosen the distance. For what is no address of a program that load faults.
//   - A displacement is at most maxDisp.
//   - A base keeps its distance only while it moves by at most maxStride in a step. The stack pointer does so for maxSteps, others
//     to the next label.
const (
	maxDisp   = 1 << 29
	maxStride = 1 << 10

	_ = uint(fringe - maxDisp - maxStride*maxSteps - pageSize)
)

// maxField is the largest displacement that is taken for a field of what its base points to. A larger one may be the address, and its base an index.
const maxField = 1 << 20

func isWithin[T int32 | int64](n, most T) bool { return -most <= n && n <= most }

// operand is the host's for memory.
type operand struct {
	amd64.Mem
	gs bool // it has that prefix
}

// prefixed writes the prefix of an operand, for the instruction that is written next.
func (t *translator) prefixed(m operand) amd64.Mem {
	if m.gs {
		t.GS()
	}
	return m.Mem
}

// onTop is memory at the stack pointer.
func (t *translator) onTop(disp int32) operand {
	return operand{amd64.At(guestRSP, int32(t.moved)+disp), true}
}

// operand returns that of an instruction. It may take both temps.
func (t *translator) operand(in *inst) operand {
	var r amd64.Reg
	disp := in.Disp
	switch {
	case in.Index != isa.None || in.Addr != 8 || !isWithin(disp, maxDisp-2*pageSize) || in.Seg == isa.FS && in.Base != isa.None:
		return t.anywhere(in)
	case in.Seg == isa.FS:
		r = t.take(holding{})
		t.Load(amd64.S64, r, at(hostFSAt))
	case in.Base == isa.None:
		r = t.take(holding{})
		t.Load(amd64.S64, r, at(zonesAt))
	case in.Base == isa.RIP:
		var holds bool
		if r, holds = t.holder(holding{page: true}); !holds {
			t.Load(amd64.S64, r, t.ofPage(boundAt))
		}
		disp += in.next()
	case t.onStack>>in.Base&1 != 0:
		return operand{amd64.At(t.read(in.Base), disp), true}
	case !isWithin(disp, maxField):
		return t.anywhere(in)
	default:
		return t.based(in.Base, disp)
	}
	return operand{Mem: amd64.At(r, disp)}
}

// based is memory near a register.
func (t *translator) based(base uint8, disp int32) operand {
	r := t.read(base)
	distance, holds := t.holder(holding{distance: 1 << base})
	if !holds {
		t.distance(distance, r)
	}
	return operand{Mem: sum(distance, r, disp)}
}

// anywhere is operand by the whole address.
func (t *translator) anywhere(in *inst) operand {
	m := t.address(in)
	t.release()
	r, other := t.take(holding{}), t.take(holding{})
	t.lea(sizes[in.Addr], r, m)
	if in.Seg == isa.FS {
		t.Load(amd64.S64, other, at(fsAt))
		t.Lea(amd64.S64, r, sum(r, other, 0))
	}
	t.distance(other, r)
	return operand{Mem: sum(other, r, 0)}
}

// noBase in a Mem is for lea.
const noBase = amd64.RSP

// address returns the guest's, without a segment.
func (t *translator) address(in *inst) amd64.Mem {
	m := amd64.Mem{Base: noBase, Disp: in.Disp}
	switch in.Base {
	case isa.None:
	case isa.RIP:
		m.Base, m.Disp = t.take(holding{}), in.Disp+in.next()
		t.Load(amd64.S64, m.Base, t.ofPage(vaAt))
	default:
		m.Base = t.read(in.Base)
	}
	if in.Index != isa.None {
		m.Index, m.Scale = t.read(in.Index), 1<<in.Scale
	}
	return m
}

// distance loads that of the zone of an address.
func (t *translator) distance(to, address amd64.Reg) {
	t.Shrx(amd64.S64, to, address, frame)
	t.Load(amd64.S64, to, amd64.Mem{Base: frame, Index: to, Scale: 8, Disp: zonesAt})
}

// sparing returns an operand that leaves t0 free.
func (t *translator) sparing(m operand) operand {
	if t.busy[0] {
		t.Lea(amd64.S64, t.clobber(t1), m.Mem)
		m.Mem, t.busy = amd64.At(t1, 0), [2]bool{false, true}
	}
	return m
}

// faultsLoosely reports whether a host may do a part before it faults, or ask for less than the interpreter does.
func (in *inst) faultsLoosely() bool {
	switch op := in.Op; {
	case op.Is(isa.AnyShift): // by 0
		return in.byCL || in.effects == isa.Effects{}
	case in.form.UsesX87: // MMX, and numbers of 10 bytes
		return op.Is(isa.SIMD) || in.Width > 8 && in.Writes()
	case op == isa.VCVTPS2PH, op == isa.WIDE && isa.Encoded(in.Imm).Map() == 3 && isa.Encoded(in.Imm).Opcode() == 0x1d:
		return true // Intel's processors set its flags in MXCSR before they store
	default:
		return emit.IsMasked(&in.Inst)
	}
}

// probed returns an operand whose first and last byte were accessed.
func (t *translator) probed(in *inst, m operand) operand {
	m = t.sparing(m)
	for _, off := range [...]int32{0, int32(in.Width) - 1} {
		end := m
		end.Disp += off
		if t.LoadZX(amd64.S8, t.clobber(t0), t.prefixed(end)); in.Writes() {
			t.Store(amd64.S8, t.prefixed(end), t0)
		}
	}
	return m
}

// nearby is the register, as a set, near which an instruction leaves the one that it writes.
func (in *inst) nearby() uint16 {
	memory := in.Flags&isa.Mem != 0
	switch op := in.Op; {
	case in.Size != 8:
	case op == isa.MOV && !memory,
		op == isa.LEA && in.Index == isa.None && in.Addr == 8 && isWithin(in.Disp, maxStride),
		(op == isa.ADD || op == isa.SUB) && (in.Args[1] == isa.Ibs || in.Args[1] == isa.Iz) && isWithin(int64(in.Imm), maxStride):
		return in.reads
	}
	return 0
}

// checkStack leaves, before the instruction at an offset, if the stack pointer has gone to another zone.
func (t *translator) checkStack(off int32) {
	t.settleStack()
	t.Shrx(amd64.S64, t.clobber(t0), guestRSP, frame)
	t.Load(amd64.S64, t.clobber(t1), at(stackAt))
	t.Lea(amd64.S64, t0, sum(t0, t1, 0))
	t.leaveUnlessZero(stopped, off)
	t.onStack |= 1 << isa.RSP
}

// alignsLoosely reports whether a memory operand must be aligned, but perhaps not for the host: that of SHA, which AMD's processors
// take anywhere, and one that a mask may leave out.
func (in *inst) alignsLoosely() bool {
	return in.Flags&isa.Mem != 0 && (in.Op.Is(isa.SHA) || in.Op == isa.WIDEMOVE && in.Flags&isa.Masked != 0)
}

// checkAligned leaves unless it is at a multiple of its size.
func (t *translator) checkAligned(in *inst) {
	t.lea(amd64.S32, t0, t.address(in))
	t.release()
	t.lowBits(uint8(bits.TrailingZeros8(in.Width)))
	t.leaveUnlessZero(interpreted, in.off)
}

// lowBits makes t0, which has 32 bits, 0 if its lowest n are, fewer than 8, and only then.
func (t *translator) lowBits(n uint8) {
	t.Rorx(amd64.S64, t.clobber(t0), t0, 56+n)
	t.MovZX(amd64.S8, t0, t0)
}
