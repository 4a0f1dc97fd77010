// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/internal/machine/core"
	"tandem/internal/machine/jit/amd64"
	"tandem/internal/machine/x86/emit"
	"tandem/internal/machine/x86/isa"
)

// The most instructions in a trace, and in one iteration of a loop. When fewer steps are left than a trace
// has, the interpreter executes them. An exit record has one byte for the rest of an iteration.
const (
	maxTrace     = 48
	maxIteration = 255
)

// translator translates one trace at a time.
type translator struct {
	emit.Emitter
	layout   Layout
	thunks   thunks
	vectors  bool  // the guest may use vector instructions
	user     bool  // the code runs in user mode
	trapping bool  // floating-point exceptions may be unmasked: see exceptions.go
	word     int32 // the size of an address in bytes: see compat.go

	exactGlobals bool // see Cache.ExpectBreakpoints

	page          *Page                       // the page's other traces
	code          []byte                      // the page's bytes
	va            uint64                      // the page's address
	pinned        bool                        // it is a pinned trace, and code and va are those of the current instruction
	checked       uint64                      // see Code.Checked
	straddler     [pageSize + isa.MaxLen]byte // the end of the page and the start of the next one
	insts         []isa.Inst
	all           [unrolled * maxIteration]isa.Inst // the backing array of insts
	iteration     int                               // the number of instructions in one iteration of a loop, or in the whole trace
	current       int                               // the index of the instruction that is being translated
	thenInterpret bool                              // the interpreter must execute the instruction after the trace
	looping       bool                              // the trace is being optimized as a loop: see loop.go
	fallback      int                               // the unoptimized trace, for when few steps are left
	hasX87        bool                              // the x87 state is known to be loaded

	kinds      kinds
	uses       [unrolled * maxIteration]uses // for each instruction
	flagUse    [unrolled * maxIteration]flagUse
	taken      [unrolled * maxIteration]bool // the trace continues at the instruction's jump target
	branches   *BranchHistory
	windowless uint32 // the base registers that get no windows: see the constant windowless
	windows    [2][numBases]window
	openBases  uint32 // the bases that may have windows
	baseParts  uint32 // the registers that those bases are computed from
	indexed    [numBases - firstIndexed]indexedBase
	numIndexed int
	inT0       t0Content
	globals    [maxGlobals]global
	numGlobals int
	probes     [2][16]probeTemplate // for loads and stores, by register
	mem        amd64.Mem            // the current instruction's host memory operand

	// For each instruction of a pinned trace: its page, and where the trace continues, or 0.
	pins        [MaxPath]*Pin
	onward      [MaxPath]uint64
	retiredExit int32 // see addRetiredExit

	mapped     Mapped
	plans      []plan // for each instruction, or none
	allPlans   [MaxPath]plan
	savedZones uint32 // the bases whose zone is in Frame.zones
	stackDelta int32  // what must still be added to the guest's stack pointer: see stack.go
	newSites   []faultSite

	flags flags
	links []link
	stubs []stub
	// crossLinks has the offset of each cross-page link's displacement.
	crossLinks  []int
	currentStub stub // the stub that is being written
	inStub      bool // stubs are being written
	resume      int  // where the current access restarts after a miss
}

// uses has the general registers that an instruction reads, that it writes, and that may be the base of its
// memory access.
type uses struct{ reads, writes, bases uint16 }

// link is a jump to another trace.
type link struct {
	page   *Page
	target uint16
	place  int // the offset of its displacement in the cache
}

// trace translates the trace that starts at an offset, which may have the mark windowless.
func (t *translator) trace(off uint16, code Code) bool {
	t.Reset()
	t.inStub = false
	t.code, t.va, t.vectors, t.user, t.trapping = code.Bytes, code.VA, code.Vectors, code.User, !code.User || code.Unmasked
	t.word, t.Compat, t.UnmaskedX87 = longWord, code.Compat, t.trapping
	if code.Compat {
		t.word = shortWord
	}
	t.insts, t.links, t.stubs = t.insts[:0], t.links[:0], t.stubs[:0]
	t.crossLinks, t.hasX87 = t.crossLinks[:0], false
	t.mapped, t.newSites = code.Mapped, t.newSites[:0]
	t.current, t.flags, t.windowless, t.windows, t.openBases, t.baseParts, t.numIndexed, t.numGlobals, t.inT0 = 0, flags{saved: true}, 0, [2][numBases]window{}, 0, 0, 0, 0, t0Content{}
	t.savedZones, t.stackDelta = 0, 0
	if t.pinned = code.path != nil; t.pinned {
		t.collectPath(code.path)
	} else {
		t.collect(off)
	}
	if len(t.insts) == 0 {
		return false
	}
	t.plan()
	t.enterPage(0)
	t.iteration = len(t.insts)
	if t.checked = code.Checked; t.checked != 0 {
		t.markStretches()
	}
	if off&windowless != 0 {
		t.windowless = uint32(t.uses[0].bases)
	}
	if t.looping {
		if !t.isLoop(off) {
			return false
		}
		t.unroll()
	}
	t.BeginListing("jit trace", t.va+uint64(off&^windowless))
	if code.Pinned {
		t.addRetiredExit(off&windowless != 0)
	}
	if code.Pinned && !t.pinned { // pinned traces jump here without setting the page
		t.StoreImm(amd64.S64, at(pageAt), int32(t.va))
	}
	head := t.Here()
	t.RI(amd64.SUB, amd64.S64, steps, int32(t.iteration))
	if t.looping {
		t.coldStubIf(amd64.S, (*translator).restartLoop).back = int32(t.fallback)
	} else {
		t.exitIf(amd64.S, Exit{Reason: core.Short})
	}
	t.writeIteration()
	if t.looping && t.writeSteadyState(head) {
		return true
	}
	t.current--
	switch {
	case t.pinned:
		t.endPath()
	case endsTrace(&t.insts[t.current]):
	case t.thenInterpret:
		t.interpretNext(int32(t.following(t.current)))
	default:
		t.goTo(t.following(t.current))
	}
	return true
}

// interpretNext completes the current instruction, and leaves the one at an Exit.Off to the interpreter.
func (t *translator) interpretNext(off int32) {
	t.applyStackDelta()
	t.saveFlags()
	t.refundSteps()
	t.exitNow(Exit{Reason: core.Interpret, Off: off})
}

// writeIteration translates the instructions up to the end of the trace, or of a loop's iteration.
func (t *translator) writeIteration() {
	for end := t.iterationEnd(); t.current < end; t.current++ {
		in := &t.insts[t.current]
		t.enterPage(t.current)
		t.ListGuest(t.va+uint64(in.Off), t.code[in.Off:][:in.Len])
		if !t.defersStack() {
			t.applyStackDelta()
		}
		if t.checked != 0 {
			t.checkStretch()
		}
		t.resume = t.Here()
		t.kinds[in.Pattern].write(t, in)
		t.updateWindows()
		t.updateZones()
	}
	t.ListNote("end")
}

// next returns the offset after an instruction, which is pageSize at the end of the page.
func next(in *isa.Inst) uint16 { return in.Off + uint16(in.Len) }

// collect decodes the instructions of a trace. It follows jumps within the page in the direction that the
// guest took last. It stops at an instruction that the trace already has, at one where another trace starts
// or is wanted, and at one that is not translated.
func (t *translator) collect(off uint16) {
	mark := off & windowless
	off &^= windowless
	t.thenInterpret = false
	most, bound, back := maxTrace, false, false
	if t.looping {
		most = maxIteration
	}
	for n := 0; n < most && off < pageSize && (n == 0 || len(t.code) == pageSize); n++ {
		if back && (t.contains(off) || mark != 0 && t.page.wanted(off)) {
			return
		}
		if n > 0 && !bound && !t.looping && t.page.wanted(off|mark) {
			return
		}
		in, k := &t.all[n], t.collectOne(n, off)
		if k == nil {
			return
		}
		if bound = in.Op == isa.STI; bound && n == most-1 {
			t.insts = t.insts[:n]
			return
		}
		if k.direct {
			to, near := target(in)
			t.taken[n] = near && (in.Op == isa.JMP || in.Op.Is(isa.Jcc) && (*t.branches.at(t.va + uint64(off)) || t.looping && to == t.insts[0].Off))
		}
		if k.ends || in.Op == isa.JMP && endsTrace(in) {
			return
		}
		next := t.following(n)
		back, off = back || next <= off, next
	}
}

// collectOne makes the instruction at an offset the trace's n-th and last. It returns the instruction's kind,
// or nil if the trace must end before it.
func (t *translator) collectOne(n int, off uint16) *kind {
	in := &t.all[n]
	whole := t.Decode(in, t.code[off:])
	in.Off = off
	k := t.kinds.of(in, n, t.code[off:])
	if !whole || !t.canTranslateKind(k, in) {
		t.thenInterpret = whole
		return nil
	}
	t.insts = t.all[:n+1]
	t.uses[n], t.flagUse[n], t.taken[n] = k.usesOf(in), k.flagUseOf(in), false
	if t.trapping && in.Op.Is(isa.SIMDFloat) {
		t.flagUse[n] |= mayExit
	}
	return k
}

// contains reports whether the trace already has the instruction at an offset.
func (t *translator) contains(off uint16) bool {
	for i := range t.insts {
		if t.insts[i].Off == off {
			return true
		}
	}
	return false
}

// following returns the offset at which the trace continues after its i-th instruction.
func (t *translator) following(i int) uint16 {
	if t.taken[i] {
		to, _ := target(&t.insts[i])
		return to
	}
	return next(&t.insts[i])
}

// isDirect reports whether an instruction is a JMP, CALL or Jcc whose target is relative to itself.
func isDirect(in *isa.Inst) bool {
	return in.ModRM == 0 && (in.Op == isa.JMP || in.Op == isa.CALL || in.Op.Is(isa.Jcc))
}

// target returns the offset that a direct jump or call goes to, and whether that is in the same page.
func target(in *isa.Inst) (off uint16, ok bool) {
	if in.ModRM != 0 {
		return 0, false
	}
	to := int64(next(in)) + int64(in.Imm)
	return uint16(to), uint64(to) < pageSize
}

// endsTrace reports whether an instruction is always the last of its trace.
func endsTrace(in *isa.Inst) bool {
	if in.Op == isa.JMP {
		_, ok := target(in)
		return !ok
	}
	return in.Op == isa.CALL || in.Op == isa.RET || switchesContext(in.Op)
}

// stepsAfter returns how many steps of the trace or iteration remain once more instructions are done,
// counting from the current one.
func (t *translator) stepsAfter(more int) int { return t.iterationEnd() - t.current - more }

// iterationEnd returns the index after the last instruction of the current iteration.
func (t *translator) iterationEnd() int {
	if t.current < t.iteration {
		return t.iteration
	}
	return 2 * t.iteration
}

// goTo completes the current instruction by continuing in the trace for an offset from the page.
func (t *translator) goTo(off uint16) {
	if t.pinned {
		t.goToAddress(t.address(int32(off)))
		return
	}
	t.saveFlags()
	after := Exit{Reason: core.AtOffset, Off: int32(off), Unexecuted: uint8(t.stepsAfter(1))}
	switch {
	case off >= pageSize:
		t.endCrossLink(t.beginCrossLink(int32(off), after))
		return
	case t.straddles(off):
		t.resume = t.Here()
		t.loadCodeAddress(int32(off))
		t.lookupOrExit(after)
		t.jumpToFound()
		return
	}
	t.refundSteps()
	t.link(t.page, off, Exit{Reason: core.AtOffset, Off: int32(off)})
}

// link jumps to the trace for an offset in a page. Until that trace exists, the jump goes to an exit.
func (t *translator) link(p *Page, off uint16, s Exit) {
	t.Jump32(amd64.JMP32, 0)
	t.links = append(t.links, link{p, off, t.Here() - 4})
	if t.inStub {
		t.exitNow(s) // directly after the jump, which goes here until it is patched
	} else {
		t.addStub((*translator).exitStub).exit = s
	}
}

// straddles reports whether the instruction at an offset extends into the next page. Its translation depends
// on both pages, so it is reached only through the jump cache.
func (t *translator) straddles(off uint16) bool { return t.straddlesIn(t.code, off) }

// straddlesIn is straddles for any page. If its bytes are nil, it reports whether the instruction might.
func (t *translator) straddlesIn(page []byte, off uint16) bool {
	if off <= pageSize-isa.MaxLen {
		return false
	}
	var in isa.Inst
	return page == nil || !t.Decode(&in, page[off:pageSize])
}

// exitNow saves the flags and calls the exit thunk.
func (t *translator) exitNow(s Exit) {
	t.saveFlags()
	t.callThunk(t.thunks.exit)
	t.writeExitRecord(s, 0)
}

func (t *translator) callThunk(thunk int) { t.JumpTo(amd64.CALL32, thunk) }

// exitIf exits on a condition, before the current instruction.
func (t *translator) exitIf(c amd64.Cond, s Exit) { t.exitToIf(c, t.exitBefore(s)) }

// exitToIf is exitIf for an Exit whose offset and steps are filled in.
func (t *translator) exitToIf(c amd64.Cond, s Exit) {
	t.coldStubIf(c, (*translator).exitStub).exit = s
}

// exitStub is the stub that only exits.
func (t *translator) exitStub(x *stub) { t.exitNow(x.exit) }

// exitBefore fills in the offset and the steps of an exit before the current instruction.
func (t *translator) exitBefore(s Exit) Exit {
	s.Off, s.Unexecuted = int32(t.insts[t.current].Off), uint8(t.stepsAfter(0))
	if t.pinned {
		s.Off += int32(t.va)
	}
	return s
}
