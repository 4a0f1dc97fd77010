// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// flags says where the guest's arithmetic flags are. They are in the Frame where a trace
// begins and ends; between, the host's are the guest's until a page check needs those. Few are saved
// then: where somebody wants them after all, the instruction that made them is executed once more, see
// remake.
type flags struct {
	host      bool   // the host's are the guest's
	saved     bool   // those in the Frame are
	undefined uint16 // of the host's, those that must be 0 and may not be
	by        int16  // the instruction that made them, where they are not saved
	kept      bool   // an operand of that is in the Frame
}

// flow is what an instruction does to the arithmetic flags, as a whole.
type flow uint8

const (
	readsFlags  flow = 1 << iota // or leaves some of them as they were
	writesFlags                  // all of them
	mayLeave                     // the trace, before it
)

// flowOf says it of an instruction.
func flowOf(in *isa.Inst) (f flow) {
	e := in.Op.Effects()
	if in.Op.Is(isa.AnyShift) {
		n, known := emit.ShiftCount(in)
		switch {
		case !known:
			e.Reads = isa.Arithmetic
			if in.Size < 4 {
				f = mayLeave
			}
		case n == 0:
			e = isa.Effects{}
		}
	}
	changed := (e.Writes | e.Undefined) & isa.Arithmetic
	switch {
	case e.Reads&isa.Arithmetic != 0 || changed != 0 && changed != isa.Arithmetic:
		f |= readsFlags
	case changed != 0:
		f |= writesFlags
	}
	if in.Flags&isa.Mem != 0 && in.Op != isa.LEA || !in.Op.Is(isa.SIMD) && !stays[in.Op] || emit.UsesMMX(in) || in.Op.Is(isa.Estimate) {
		f |= mayLeave
	}
	return f
}

// save puts the flags into the Frame where they are not there yet. It takes t1.
func (t *translator) save() {
	if t.flags.saved {
		return
	}
	if !t.flags.host {
		t.remake(&t.insts[t.flags.by], t.flags.kept)
	}
	t.Mov(amd64.S64, t1, amd64.RAX)
	t.FlagsToAX()
	if u := t.flags.undefined; u != 0 {
		t.RI(amd64.AND, amd64.S32, amd64.RAX, int32(savedMask(^u)))
		t.flags.host = false
	}
	t.Store(amd64.S16, at(flagsAt), amd64.RAX)
	t.Mov(amd64.S64, amd64.RAX, t1)
	t.flags.saved = true
}

// savedMask is a set of flags as Frame.Flags has them.
func savedMask(f uint16) uint16 { return uint16(emit.Pack(uint64(f))) }

// restore makes the host's flags the guest's again, all of them as they must be. It takes t1 and t2.
func (t *translator) restore() { t.restoreFor(isa.Arithmetic) }

// restoreFor is restore for who reads some only.
func (t *translator) restoreFor(reads uint16) {
	if t.flags.undefined&reads != 0 {
		t.save()
	}
	if !t.flags.host && !t.flags.saved {
		t.remake(&t.insts[t.flags.by], t.flags.kept)
		t.flags.host = true
	}
	if t.flags.host {
		return
	}
	t.Mov(amd64.S64, t1, amd64.RAX)
	t.LoadZX(amd64.S16, amd64.RAX, at(flagsAt))
	t.FlagsFromAX()
	t.Mov(amd64.S64, amd64.RAX, t1)
	t.flags = flags{host: true, saved: true}
}

// clobber is called before the host's flags change for another reason than the guest's.
func (t *translator) clobber() {
	if t.lost() {
		t.save()
	}
	t.flags.host = false
}

// lost reports whether the guest's flags are only the host's, and could not be made again where somebody wants them.
func (t *translator) lost() bool {
	if !t.flags.host || t.flags.saved {
		return false
	}
	done, kept, ok := remakes(&t.insts[t.flags.by])
	if t.flags.kept {
		done = kept
	}
	for i := int(t.flags.by) + 1; i < t.now; i++ {
		ok = ok && isa.Registers(t.uses[i].writes)&done == 0
	}
	return !ok || t.needed(t.now, done) == saved
}
