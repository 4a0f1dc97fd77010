// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// Bounds of a trace, and of a loop's round, in instructions. With fewer steps left than a trace has the interpreter goes on. A Site
// has what is left of a round in a byte.
const (
	maxTrace = 48
	maxRound = 255
)

// translator makes one trace after the other.
type translator struct {
	emit.Emitter
	layout   Layout
	thunks   thunks
	vectors  bool  // may be used now
	user     bool  // it is a program's
	trapping bool  // see exceptions.go
	word     int32 // bytes of an address, see compat.go

	others  *Page                       // the traces of the page
	code    []byte                      // the page
	va      uint64                      // its address
	edge    [pageSize + isa.MaxLen]byte // its end and the beginning of the next one
	insts   []isa.Inst
	all     [rounds * maxRound]isa.Inst // room for them
	round   int                         // how many of them are a round of a loop; all, where there is none
	now     int                         // the instruction at hand, in insts
	barred  bool                        // what follows them is the interpreter's
	looping bool                        // it must go back to where it begins: see loop.go
	short   int                         // the trace that it takes the place of, for when few steps are left
	lent    bool                        // the x87 unit is the trace's

	kinds      kinds
	uses       [rounds * maxRound]uses // of each instruction
	flow       [rounds * maxRound]flow
	taken      [rounds * maxRound]bool // the trace goes on where the instruction jumps to
	ways       *Ways
	narrow     uint32 // parts of bases without windows, see the constant
	windows    [2][numBases]window
	open       uint32 // the bases that may have some
	moved      uint32 // the registers by which these change
	sums       [numBases - firstSum]sum
	numSums    int
	held       held
	globals    [maxGlobals]global
	numGlobals int
	searches   [2][16]search // for loads and stores, by register
	mem        amd64.Mem     // the operand of the instruction at hand

	flags  flags
	links  []link
	asides []aside
	// bridges are the places of their displacements.
	bridges []int
	aside   aside // the one that is being written
	beside  bool  // it is one of them
	resume  int   // where the access at hand begins
}

// uses are the general registers that an instruction reads and writes, and those that may be the base of what it accesses.
type uses struct{ reads, writes, bases uint16 }

// link is a jump to another trace of the page.
type link struct {
	target uint16
	place  int // of the displacement
}

// trace translates what begins at an offset, which may be marked as narrow.
func (t *translator) trace(off uint16, code Code) bool {
	t.Reset()
	t.beside = false
	t.code, t.va, t.vectors, t.user, t.trapping = code.Bytes, code.VA, code.Vectors, code.User, !code.User || code.Traps
	t.word, t.Compat = longWord, code.Compat
	if code.Compat {
		t.word = shortWord
	}
	t.insts, t.links, t.asides = t.insts[:0], t.links[:0], t.asides[:0]
	t.bridges, t.lent = t.bridges[:0], false
	t.now, t.flags, t.narrow, t.windows, t.open, t.moved, t.numSums, t.numGlobals, t.held = 0, flags{saved: true}, 0, [2][numBases]window{}, 0, 0, 0, 0, held{}
	t.collect(off)
	if len(t.insts) == 0 {
		return false
	}
	t.round = len(t.insts)
	if off&narrow != 0 {
		t.narrow = uint32(t.uses[0].bases)
	}
	if t.looping {
		if !t.loops(off) {
			return false
		}
		t.repeat()
	}
	t.BeginListing("jit trace", t.va+uint64(off&^narrow))
	head := t.Here()
	t.RI(amd64.SUB, amd64.S64, steps, int32(t.round))
	if t.looping {
		t.coldIf(amd64.S, (*translator).startsAnew).back = int32(t.short)
	} else {
		t.leaveIf(amd64.S, Site{Reason: core.Short})
	}
	t.writeRound()
	if t.looping && t.steady(head) {
		return true
	}
	t.now--
	if last := &t.insts[t.now]; !leaves(last) {
		to := t.following(t.now)
		if t.barred {
			t.save()
			t.giveBack()
			t.leaveNow(Site{Reason: core.Interpret, Off: to})
		} else {
			t.goTo(to)
		}
	}
	return true
}

// writeRound translates the instructions up to the end of a round.
func (t *translator) writeRound() {
	for end := t.end(); t.now < end; t.now++ {
		t.resume = t.Here()
		in := &t.insts[t.now]
		t.ListGuest(t.va+uint64(in.Off), t.code[in.Off:][:in.Len])
		t.kinds[in.Pattern].write(t, in)
		t.passed()
	}
	t.ListNote("end")
}

// next is the offset behind an instruction: pageSize if the page ends there.
func next(in *isa.Inst) uint16 { return in.Off + uint16(in.Len) }

// collect decodes the instructions of a trace: over jumps within the page, as the guest last took them, to a place that it
// has come by before, to another trace or where a jump waits for one, or to what is not copied.
func (t *translator) collect(off uint16) {
	mark := off & narrow
	off &^= narrow
	t.barred = false
	most, bound, back := maxTrace, false, false
	if t.looping {
		most = maxRound
	}
	for n := 0; n < most && off < pageSize && (n == 0 || len(t.code) == pageSize); n++ {
		if back && (t.cameBy(off) || mark != 0 && t.others.wanted(off)) {
			return
		}
		if n > 0 && !bound && !t.looping && t.others.wanted(off|mark) {
			return
		}
		in := &t.all[n]
		whole := t.Decode(in, t.code[off:])
		in.Off = off
		k := t.kinds.of(in, n, t.code[off:])
		if !whole || !t.copiesKind(k, in) {
			t.barred = whole
			return
		}
		if bound = in.Op == isa.STI; bound && n == most-1 {
			return
		}
		t.insts = t.all[:n+1]
		t.uses[n], t.flow[n], t.taken[n] = k.usesOf(in), k.flowOf(in), false
		if t.trapping && in.Op.Is(isa.SIMDFloat) {
			t.flow[n] |= mayLeave
		}
		if k.near {
			to, near := target(in)
			t.taken[n] = near && (in.Op == isa.JMP || in.Op.Is(isa.Jcc) && (*t.ways.at(t.va + uint64(off)) || t.looping && to == t.insts[0].Off))
		}
		if k.ends || in.Op == isa.JMP && leaves(in) {
			return
		}
		next := t.following(n)
		back, off = back || next <= off, next
	}
}

// cameBy reports whether the trace has the instruction at an offset already.
func (t *translator) cameBy(off uint16) bool {
	for i := range t.insts {
		if t.insts[i].Off == off {
			return true
		}
	}
	return false
}

// following is where a trace goes on behind an instruction that does not leave it.
func (t *translator) following(i int) uint16 {
	if t.taken[i] {
		to, _ := target(&t.insts[i])
		return to
	}
	return next(&t.insts[i])
}

// target is where a direct jump or call goes if that is in its page.
func target(in *isa.Inst) (off uint16, ok bool) {
	if in.ModRM != 0 {
		return 0, false
	}
	to := int64(next(in)) + int64(in.Imm)
	return uint16(to), uint64(to) < pageSize
}

// leaves reports whether nothing follows an instruction in its trace.
func leaves(in *isa.Inst) bool {
	if in.Op == isa.JMP {
		_, ok := target(in)
		return !ok
	}
	return in.Op == isa.CALL || in.Op == isa.RET || switches(in.Op)
}

// left is how many steps of the trace, or of a round, remain when the instruction at hand, and more behind it,
// are done.
func (t *translator) left(more int) int { return t.end() - t.now - more }

// end is where the round at hand ends.
func (t *translator) end() int {
	if t.now < t.round {
		return t.round
	}
	return 2 * t.round
}

// goTo goes on at an offset of the page, in another trace, after the instruction at hand.
func (t *translator) goTo(off uint16) {
	t.save()
	after := Site{Reason: core.AtOffset, Off: off, Left: uint8(t.left(1))}
	switch {
	case off >= pageSize:
		t.cross(t.bridge(int32(off), after))
		return
	case t.straddles(off):
		t.resume = t.Here()
		t.fromPage(int32(off))
		t.look(after)
		t.jumpThere()
		return
	}
	t.giveBack()
	t.link(off, Site{Reason: core.AtOffset, Off: off})
}

// link jumps to the trace of an offset in the page, or leaves until there is one.
func (t *translator) link(off uint16, s Site) {
	t.Jump32(amd64.JMP32, 0)
	t.links = append(t.links, link{off, t.Here() - 4})
	if t.beside {
		t.leaveNow(s) // right behind the jump, which leads here for now
	} else {
		t.toAside((*translator).leaves).site = s
	}
}

// straddles reports whether an instruction reaches into the next page. Its translation depends on
// both, and so is found by its address only.
func (t *translator) straddles(off uint16) bool {
	if off <= pageSize-isa.MaxLen {
		return false
	}
	var in isa.Inst
	return !t.Decode(&in, t.code[off:pageSize])
}

// leaveNow calls the thunk that leaves.
func (t *translator) leaveNow(s Site) {
	t.save()
	t.callThunk(t.thunks.leave)
	t.write(s, 0)
}

func (t *translator) callThunk(thunk int) { t.JumpTo(amd64.CALL32, thunk) }

// leaveIf leaves on a condition, before the instruction at hand.
func (t *translator) leaveIf(c amd64.Cond, s Site) { t.leaveTo(c, t.before(s)) }

// leaveTo leaves on a condition for a place that is complete.
func (t *translator) leaveTo(c amd64.Cond, s Site) {
	t.coldIf(c, (*translator).leaves).site = s
}

// leaves is out of line.
func (t *translator) leaves(x *aside) { t.leaveNow(x.site) }

// before completes a site that leaves before the instruction at hand.
func (t *translator) before(s Site) Site {
	s.Off, s.Left = t.insts[t.now].Off, uint8(t.left(0))
	return s
}
