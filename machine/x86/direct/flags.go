// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// undefined are flags that are 0 for the guest, and may be anything on the host. Mostly they are overwritten before anybody looks.
type undefined uint16

// After a shift by CL, of 32 or 64 bits, it depends on the frame's count which of them are.
const (
	byCount32 undefined = 1 << (12 + iota)
	byCount64
	byCount = byCount32 | byCount64
)

// definedByCount is for the frame. A shift by 0 leaves all flags as they are, and only one by 1 defines OF.
var definedByCount = func() (d [2][256]uint16) {
	for wide := range d {
		for n := range d[wide] {
			d[wide][n] = uint16(emit.Pack(^[...]uint64{0, isa.AF, isa.AF | isa.OF}[min(n%(32<<wide), 2)]))
		}
	}
	return d
}()

// mask has the flags that are defined, as emit.Pack has them.
func (u undefined) mask(count uint8) uint64 {
	m := emit.Pack(^uint64(u))
	if u&byCount != 0 {
		m |= uint64(definedByCount[u/byCount64][count])
	}
	return m
}

// define clears the flags that are undefined.
func (t *translator) define() {
	u := t.undefined
	if u == 0 {
		return
	}
	t.Mov(amd64.S64, t.clobber(t1), amd64.RAX)
	t.FlagsToAX()
	if mask := int32(emit.Pack(^uint64(u))); u&byCount == 0 {
		t.RI(amd64.AND, amd64.S32, amd64.RAX, mask)
	} else {
		t.LoadZX(amd64.S8, t.clobber(t0), at(countAt))
		t.LoadZX(amd64.S16, t0, amd64.Mem{Base: frame, Index: t0, Scale: 2, Disp: definedAt + 512*int32(u/byCount64)})
		t.RI(amd64.OR, amd64.S32, t0, mask)
		t.RR(amd64.AND, amd64.S32, amd64.RAX, t0)
	}
	t.FlagsFromAX()
	t.Mov(amd64.S64, amd64.RAX, t1)
	t.undefined = 0
}

// flagsBefore defines what the instruction at hand reads, or would leave in a state that can't be told.
func (t *translator) flagsBefore(in *inst) {
	e := in.effects
	mixes := in.byCL || t.undefined&byCount != 0 && e.Undefined != 0 && !in.overwrites()
	if uint16(t.undefined)&e.Reads != 0 || mixes && !t.unseen() {
		t.define()
	}
}

// flagsAfter notes what it leaves undefined.
func (t *translator) flagsAfter(in *inst) {
	e := in.effects
	switch {
	case in.byCL && in.Size == 8:
		t.undefined = undefined(e.Undefined) | isa.OF | byCount64
	case in.byCL:
		t.undefined = undefined(e.Undefined) | isa.OF | byCount32
	case uint16(t.undefined)&isa.Arithmetic&^(e.Writes|e.Undefined) == 0:
		t.undefined = undefined(e.Undefined)
	default:
		t.undefined = t.undefined&^undefined(e.Writes) | undefined(e.Undefined)
	}
}

// overwrites reports whether an instruction leaves no flag as it was.
func (in *inst) overwrites() bool {
	return !in.byCL && (in.effects.Writes|in.effects.Undefined)&isa.Arithmetic == isa.Arithmetic
}

// unseen reports whether the flags behind the instruction at hand are overwritten before there is a site, or anybody reads them.
func (t *translator) unseen() bool {
	if t.insts[t.now].writes>>isa.RSP&1 != 0 {
		return false
	}
	for i := t.now + 1; i < len(t.insts) && int(t.since)+i-t.now < Margin; i++ {
		in := &t.insts[i]
		if in.labelled || in.effects.Reads != 0 || !in.isQuiet() {
			return false
		}
		if in.overwrites() {
			return true
		}
	}
	return false
}

// isQuiet reports whether an instruction is sure to have no site.
func (in *inst) isQuiet() bool {
	return in.writes>>isa.RSP&1 == 0 && (in.Op == isa.LEA || in.Flags&isa.Mem == 0 &&
		(in.Op.Is(isa.Computation|isa.AnyShift|isa.Move) && (!in.byCL || in.Size >= 4 && !in.Op.Is(isa.DoubleShift))))
}
