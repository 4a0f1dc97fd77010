// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// gatherSizes has the size of an index and of an element for each gather instruction.
var gatherSizes = [isa.NumOps][2]uint8{
	isa.VPGATHERDD: {4, 4}, isa.VPGATHERDQ: {4, 8}, isa.VPGATHERQD: {8, 4}, isa.VPGATHERQQ: {8, 8},
	isa.VGATHERDPS: {4, 4}, isa.VGATHERDPD: {4, 8}, isa.VGATHERQPS: {8, 4}, isa.VGATHERQPD: {8, 8},
}

func init() {
	for _, op := range isa.Gather.Ops() {
		specials[op] = special{write: (*translator).gather, needs: vectorsOn, subset: ofVectors}
	}
}

// canGather reports whether a gather has a usual address and a valid combination of registers.
func canGather(in *isa.Inst) bool {
	return in.Reg != in.V && in.Reg != in.Index && in.V != in.Index && in.Base < isa.RIP && in.Addr == 8 && in.Seg != isa.FS && in.Seg != isa.GS
}

// gather loads the elements one by one into a copy of the destination, so a TLB miss leaves the guest's state
// unchanged.
func (t *translator) gather(in *isa.Inst) {
	index, size := gatherSizes[in.Op][0], gatherSizes[in.Op][1]
	length := uint8(16)
	if in.Flags&isa.Long != 0 {
		length = 32
	}
	const result, indices, chosen = savedVectorsAt, savedVectorsAt + 32, savedVectorsAt + 64
	t.beginRestartable()
	t.StoreY(at(result), amd64.Xmm(in.Reg))
	t.StoreY(at(indices), amd64.Xmm(in.Index))
	t.StoreY(at(chosen), amd64.Xmm(in.V))
	elements := int32(length / max(index, size))
	for i := range elements {
		skip := t.NewLabel()
		t.MI(amd64.CMP, sizes[size], at(chosen+i*int32(size)), 0)
		t.Jcc(amd64.NS, skip)
		if from := at(indices + i*int32(index)); index == 8 {
			t.Load(amd64.S64, t1, from)
		} else {
			t.LoadSX(amd64.S32, amd64.S64, t1, from)
		}
		t.Lea(amd64.S64, t0, amd64.Mem{Base: t.readRegister(in.Base, t0), Index: t1, Scale: 1 << in.Scale, Disp: in.Disp})
		t.lookupPage(int32(size), access{size: size})
		t.Load(sizes[size], t1, amd64.At(t0, 0))
		t.Store(sizes[size], at(result+i*int32(size)), t1)
		t.Bind(skip)
	}
	for i := elements * int32(size); i < 32; i += 8 {
		t.StoreImm(amd64.S64, at(result+i), 0)
	}
	t.LoadY(amd64.Xmm(in.Reg), at(result))
	t.PackedXX(amd64.PXOR, amd64.VEX128, amd64.Xmm(in.V), amd64.Xmm(in.V)) // a gather clears its mask
}
