// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/jit/amd64"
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
		n, known := count(in)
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
	if in.Flags&isa.Mem != 0 && in.Op != isa.LEA || !in.Op.Is(isa.SIMD) && !stays[in.Op] || onMMX(in) || in.Op.Is(isa.Estimate) {
		f |= mayLeave
	}
	return f
}

// hostClears are instructions that leave AF undefined, and all hosts clear it.
func hostClears(op isa.Op) bool {
	return op == isa.AND || op == isa.OR || op == isa.XOR || op == isa.TEST
}

// save puts the flags into the Frame where they are not there yet. It takes t1.
func (t *translator) save() {
	if t.flags.saved {
		return
	}
	if !t.flags.host {
		t.remake(&t.insts[t.flags.by], t.flags.kept)
	}
	t.bytes(0x49, 0x89, 0xc2, 0x9f, 0x0f, 0x90, 0xc0) // mov t1, rax; lahf; seto al
	if u := t.flags.undefined; u != 0 {
		t.RI(amd64.AND, amd64.S32, amd64.RAX, int32(savedMask(^u)))
		t.flags.host = false
	}
	t.bytes(0x66, 0x89, 0x44, 0x24, byte(flagsAt&0xff), 0x4c, 0x89, 0xd0) // mov [rsp+flagsAt], ax; mov rax, t1
	t.flags.saved = true
}

// savedMask is a set of flags as Frame.Flags has them.
func savedMask(f uint16) uint16 {
	return f&0xff<<8 | f>>11&1
}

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
	t.RI(amd64.ADD, amd64.S8, amd64.RAX, 0x7f) // overflows if bit 0 is set
	t.bytes(0x9e)                              // sahf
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

// Pack and Unpack turn the flags of RFLAGS into those of a Frame and back.
func Pack(f uint64) uint64   { return f&0xff<<8 | f>>11&1 }
func Unpack(f uint64) uint64 { return f>>8&isa.Arithmetic&0xff | f&1<<11 }
