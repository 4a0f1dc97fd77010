// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// translator makes one run after the other. A run goes on as the guest's code does where it takes no conditional jump, and behind calls: as
// its compiler has laid it out.
type translator struct {
	emit.Emitter
	cache *Cache
	space *Space
	page  *Page

	code      []byte // of the page
	straddler [2 * isa.MaxLen]byte
	insts     []inst
	all       [maxInsts]inst  // room for them
	places    [pageSize]uint8 // in insts, by offset: see instAt
	now       int             // that of the instruction at hand
	links     []site
	forms     [isa.NumPatterns + maxInsts]form // see emit.FormIndex

	state
	temps
}

// maxInsts is the most instructions that a run has.
const maxInsts = 255

// form is what the translator knows about all instructions of one pattern.
type form struct {
	emit.Form
	supported bool // Emitter.Supports accepts all of them
}

// inst is an instruction of a run.
type inst struct {
	isa.Inst
	form *form
	notes
}

// notes are what a run knows of one.
type notes struct {
	off           int32
	reads, writes uint16 // general registers
	effects       isa.Effects
	byCL          bool // it shifts

	straight uint8 // how many follow in a row, outside loops, without a label or a jump
	labelled bool
	loop     uint8 // behind the last instruction that jumps back here, or 0
	awaited  bool  // by a jump before it, in this state:
	state    state
}

func (in *inst) next() int32 { return in.off + int32(in.Len) }

// target is where a direct jump or call leads.
func (in *inst) target() int32 { return in.next() + int32(in.Imm) }

func (in *inst) isBranch() bool { return in.Op.Is(isa.Jcc) || in.Op == isa.JCXZ }

func (in *inst) isJump() bool { return in.Op == isa.JMP && in.ModRM == 0 }

// ends reports whether only the guest knows what follows an instruction.
func (in *inst) ends() bool { return in.Op == isa.RET || in.Op == isa.JMP && in.ModRM != 0 }

// translate makes the run at which a jump arrives, and returns where that is to lead.
func (s *Space) translate(p *Page, code []byte, a arrival) int32 {
	t := s.cache.begin()
	t.space, t.page, t.code, t.links = s, p, code, t.links[:0]
	end, next := t.collect(a)
	t.findLabels()
	va := s.where(p).va
	t.BeginListing("direct run", va+uint64(a.off))
	loops := len(t.insts) > 0 && t.insts[0].loop != 0
	entrance, l := t.ramp(a, a.since > Margin/2 || loops || a.until > a.off)
	if inPage(a.off) {
		p.add(l)
	}
	for t.now = 0; t.now < len(t.insts); t.now++ {
		in := &t.insts[t.now]
		t.ListGuest(va+uint64(in.off), t.bytesAt(in.off)[:in.Len])
		t.before(in)
		t.instruction(in)
	}
	t.ListNote("end, and exits")
	t.end(end, next)
	t.writeLinks()
	s.cache.finish(core.Piece{VA: va + uint64(a.off)})
	s.cache.busy += instCost * int64(len(t.insts))
	s.cache.stats.Regions++
	s.cache.stats.Insts += uint64(len(t.insts))
	return entrance
}

// maxLoop is how many bytes are translated once more so that a loop is in one run.
const maxLoop = 512

// collect decodes the instructions of a run, and returns how it ends and at which offset.
func (t *translator) collect(a arrival) (end why, off int32) {
	t.insts, off = t.all[:0], a.off
	if a.until-a.off > maxLoop {
		a.until = 0
	}
	for n := range t.all {
		if n > 0 && (!inPage(off) || t.instAt(off) != nil || t.page.has.has(off) && (off > a.until || off < a.off)) {
			break
		}
		in, b := &t.all[n], t.bytesAt(off)
		if !t.Decode(&in.Inst, b) {
			return straddled, off
		}
		in.notes = notes{off: off}
		borrowed := emit.FormIndex(&in.Inst, n)
		if in.form = &t.forms[in.Pattern]; borrowed || !in.form.Known {
			in.form.Learn(&in.Inst, b)
			in.form.supported = false
		}
		in.reads, in.writes = in.form.Uses(&in.Inst)
		var known bool
		in.effects, known = emit.Effects(&in.Inst)
		if in.byCL = !known; !t.isCopied(in) {
			return interpreted, off
		}
		t.insts, t.places[off&(pageSize-1)] = t.all[:n+1], uint8(n)
		if in.ends() {
			return lookedFor, 0
		}
		if off = in.next(); in.isJump() {
			off = in.target()
		}
	}
	return linked, off
}

// bytesAt are those of the instruction at an offset, and what follows.
func (t *translator) bytesAt(off int32) []byte {
	if off < 0 {
		return t.straddler[:]
	}
	return t.code[off:]
}

// instAt returns the run's instruction at an offset of the page, or nil.
func (t *translator) instAt(off int32) *inst {
	if n := int(t.places[off&(pageSize-1)]); n < len(t.insts) && t.insts[n].off == off && off >= 0 {
		return &t.insts[n]
	}
	return nil
}

// findLabels marks the instructions that jumps and returns are known to lead to.
func (t *translator) findLabels() {
	for i := range t.insts {
		in := &t.insts[i]
		switch {
		case in.Op == isa.CALL && inPage(in.next()):
			t.page.wanted.add(in.next())
		case (in.isBranch() || in.isJump()) && inPage(in.target()):
			t.page.wanted.add(in.target())
			if to := t.instAt(in.target()); to != nil && int(t.places[to.off]) <= i {
				to.loop = uint8(i + 1)
			}
		}
	}
	straight, loop := uint8(0), len(t.insts)
	for i := len(t.insts) - 1; i > 0; i-- {
		in := &t.insts[i]
		in.labelled = t.page.wanted.has(in.off)
		if in.isBranch() && t.instAt(in.target()) != nil {
			loop = min(loop, int(t.places[in.target()]))
		}
		if straight++; in.labelled || in.isBranch() || i >= loop {
			straight = 0
		}
		in.straight = straight
	}
}

// stretch is how many instructions in a row may have a seating of their own.
const stretch = 48

// before writes what comes before an instruction: its label, a check, another seating.
func (t *translator) before(in *inst) {
	switch {
	case in.loop != 0:
		if seating := t.seatingFor(t.insts[t.now:in.loop], 5); t.now > 0 || seating != t.seating {
			t.label(in, state{seating: seating, since: anyTime})
		}
	case in.awaited:
		in.state.since = max(in.state.since, t.since)
		t.label(in, in.state)
	case in.labelled:
		t.label(in, state{seating: t.seating, owed: t.owed, since: t.since})
	}
	if in.straight >= stretch && in.straight%(stretch/2) == 0 {
		t.reseat(t.seatingFor(t.insts[t.now:][:stretch], 9))
	}
	if t.since >= Margin {
		t.check(in.off)
	}
	if i := t.now + 1; i < len(t.insts) && t.insts[i].isBranch() && !t.insts[i].labelled && in.Op != isa.CALL && !in.isBranch() {
		t.aim(t.insts[i].target(), 2) // a comparison and its jump are one for the host, if nothing is between them
	}
}

// label makes one before an instruction.
func (t *translator) label(in *inst, s state) {
	if s.since > Margin-Margin/8 {
		s.owed, s.since = 0, anyTime
	} else {
		s.since |= 15 // jumps that come later may have had a longer way
	}
	t.adapt(s)
	l := label{at: t.here(), state: s, off: int16(in.off)}
	if t.since = s.since; s.since == anyTime {
		l.at = t.check(in.off)
	}
	t.page.add(l)
	t.forget()
}

// end writes what follows the last instruction.
func (t *translator) end(end why, off int32) {
	switch end {
	case interpreted:
		t.leave(interpreted, off)
	case linked:
		t.goTo(off)
	case straddled:
		t.settleStack()
		t.jumpTo(amd64.JMP32, 0)
		t.link(straddled, off, 0)
	}
}
