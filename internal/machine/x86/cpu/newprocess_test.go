// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"slices"
	"testing"

	"tandem/internal/machine/core"
	"tandem/internal/machine/x86/isa"
)

// Programs that end soon after they would have got the host's MMU seldom get it, and a program that gains from
// it restores the usual wait.
func TestPromotionLearnsFromShortPrograms(t *testing.T) {
	var p promotion
	run := func(steps, cost int64) (promoted bool) {
		a := account{steps: steps}
		if promoted = p.due(&a, DirectAfter); promoted {
			a = account{direct: true, gained: steps - DirectAfter - p.delay - cost}
		}
		p.ended(&a)
		return promoted
	}
	promoted := 0
	for range 2000 {
		if run(3*DirectAfter, 12<<20) {
			promoted++
		}
	}
	if promoted < 2 || promoted > 20 {
		t.Errorf("%d of 2000 short programs were promoted", promoted)
	}
	if !run(200<<20, 12<<20) || p.delay != 0 {
		t.Errorf("after a long program the delay is %d", p.delay)
	}
}

// The engine counts what an ended program has lost, and makes the next one wait.
func TestEndedProgramDelaysTheNext(t *testing.T) {
	p := newPair(t, 4<<20, nil)
	DirectAfter = 1000
	p.both(func(g *fexGuest) {
		for i := range uint64(512) {
			g.place(1<<30 + (511-i)*page) // no two are neighbours in RAM, so each is mapped by itself
		}
	})
	for range 3 {
		p.execute(touchPages, 1<<30, 2400)
	}
	p.b.ctx.Ended()
	before := p.b.sys.Stats().Translated.Direct
	p.execute(nil, 0, 50_000)
	p.run(50_000)
	if after := p.b.sys.Stats().Translated.Direct; before == 0 || after != before {
		t.Errorf("the first program ran %d steps as direct code, and the second %d", before, after-before)
	}
}

// One flush of both code caches is counted once.
func TestFlushCountsOnce(t *testing.T) {
	p := newPair(t, 4<<20, nil)
	p.execute(nil, 0, 1000)
	p.b.sys.engine.flushCode()
	p.run(1000)
	if n := p.b.sys.Stats().Translated.Resets; n != 1 {
		t.Errorf("%d flushes were counted", n)
	}
}

// A call to a page that the TLB lacks goes on in translated code. The page becomes accessed only when the guest
// fetches from it.
func TestCallToNewPage(t *testing.T) {
	const callee = kernelArea
	code := slices.Concat(absolute(0xe8)(callee-kernelText-5), []byte{0x90})
	entry := func(clear, set uint64) func(*fexGuest) {
		return func(g *fexGuest) {
			g.store(g.leaf(callee), g.load(g.leaf(callee))&^clear|set)
		}
	}
	usual := func(g *fexGuest) {
		if g.load(g.place(callee)) == 0 {
			g.bytes(callee, []byte{0xc3})
		}
		entry(0, 0)(g) // drops it from the TLB
	}
	testPath(t, isa.CALL, code, usual, []pathCase{
		{"usual", false, func(*fexGuest) {}},
		{"not accessed", true, entry(pteAccessed, 0)},
		{"not accessed, and the call faults", true, func(g *fexGuest) { entry(pteAccessed, 0)(g); g.r[isa.RSP] = 1 << 40 }},
		{"not present", true, entry(ptePresent, 0)},
		{"not executable", true, entry(0, pteNX)},
	})
}

// The processor's own loads go through the kernel's TLB, in user mode too, and see changes of the page tables.
func TestSystemReadsUseTheKernelsTLB(t *testing.T) {
	g := newProgram(t, 1)
	g.put(kernelArea+page-8, 1, 2<<32|3)
	g.put(kernelArea+2*page, 4)
	for _, va := range [...]uint64{kernelArea, kernelArea + page} {
		g.store(g.leaf(va), g.load(g.leaf(va))&^pteUser)
	}
	g.Run(0, 1) // to user mode
	check := func(va, want uint64, wantOK bool) {
		t.Helper()
		user := g.ctx
		if v, ok := g.readSystem(va); v != want || ok != wantOK || g.ctx != user || g.contexts[g.tlbs.Present()] != user {
			t.Errorf("%#x reads as %#x, %v", va, v, ok)
		}
	}
	check(kernelArea+page, 2<<32|3, true)
	check(kernelArea+page-4, 3<<32, true)
	if _, ok := read[uint64](g.CPU, kernelArea+page); ok {
		t.Error("the program can read the kernel's page")
	}
	entry := g.leaf(kernelArea + page)
	saved := g.load(entry)
	g.ram.Store64(entry, 0) // behind the TLB's back, so only a walk would notice
	check(kernelArea+page, 2<<32|3, true)
	g.ram.Store64(entry, saved)
	g.store(entry, 0)
	check(kernelArea+page, 0, false)
	check(1<<60, 0, false)

	check(kernelArea+2*page, 4, true)
	g.cr4 |= cr4SMAP
	g.changeMode()
	check(kernelArea+2*page, 0, false) // a user's page
}

// Of a program's traces, a new process gets only those into its jump cache that an indirect jump has asked for.
func TestOnlyIndirectTargets(t *testing.T) {
	const at = lockCode + 2*page
	p := newPair(t, 4<<20, nil)
	DirectAfter = never
	p.execute(nil, 0, 10)
	p.execute([]byte{0xff, 0xe3, 0x90, 0x90, 0xe8, 0, 0, 0, 0, 0x58, 0xeb, 0xf4}, at+4, 2000) // jmp rbx; at+4: call next; pop rax; jmp at
	var targets []int
	for off := range p.b.ctx.code(at).Targets(int(p.b.variant())) {
		targets = append(targets, off)
	}
	if !slices.Equal(targets, []int{4}) {
		t.Errorf("the targets are %v", targets)
	}
}

// A guest in which many programs end settles only when that has gone on for a while. A health check does not delay it.
func TestShortProgramsSettleLate(t *testing.T) {
	for programs, want := range map[int]int{2: fullySteady / quietWeight, 50: fullySteady} {
		g := newPair(t, 4<<20, nil).b
		e, checks := &g.sys.engine, 0
		for ; !e.settled.retranslate && checks < 100; checks++ {
			for range programs {
				g.ctx.account.addSteps(1000)
				g.ctx.Ended()
			}
			e.jit.Stats.Steps += flushCheckSteps
			e.followWorkload()
		}
		if checks != want {
			t.Errorf("with %d programs between two checks, it has settled after %d checks", programs, checks)
		}
	}
}

// The interpreter records a path only as far as the next pinned trace.
func TestPathEndsAtTrace(t *testing.T) {
	p := newPinnedKernel(t, 0, true)
	p.both(func(g *fexGuest) {
		g.bytes(lockCode+0x7e, []byte{0x90, 0x90, 0xff, 0xe2}) // nop; nop; jmp rdx
		g.rip, g.r[isa.RDX] = upperCode+0x80, upperCode+0x80
	})
	p.run(1000)
	before := p.b.sys.Stats().Interpreted
	p.both(func(g *fexGuest) { g.r[isa.RDX] = upperCode + 0x7e })
	p.run(1000)
	if n := p.b.sys.Stats().Interpreted - before; n > 40 {
		t.Errorf("%d steps were interpreted", n)
	}
}

// Direct code tells the TLB which page of RAM it can write at an address.
func TestSpaceKnowsItsStores(t *testing.T) {
	const va = 1 << 30
	p := newPair(t, 4<<20, nil)
	p.both(func(g *fexGuest) { g.place(va) })
	p.execute(nil, 0, 10)
	p.execute(slices.Concat(incrementAtRBX, []byte{0xeb, 0xfb}), va, 5000)
	if m, off := p.b.ctx.Mirror, p.b.place(va); !m.HasStore(va, off) || m.HasStore(va, off+page) || m.HasStore(va+page, off) {
		t.Error("the page is missing, or another one is reported")
	}
}

// After a reset the kernel has ordinary traces, and can settle again without anything of what was mapped before.
func TestBootUnsettles(t *testing.T) {
	p := newMappedKernel(t, 0, nil)
	p.runKernelLoop(incrementAtRBX, upperData+2*page, 1000)
	e := &p.b.sys.engine
	p.b.sys.ExpectBoot()
	if p.run(1000); e.kernel.on || e.pins.on || !e.kernel.pages.Empty() {
		t.Fatalf("mapped %v, pinned %v, no pages %v", e.kernel.on, e.pins.on, e.kernel.pages.Empty())
	}
	p.both(func(g *fexGuest) { g.store(g.leaf(upperData+2*page), g.load(g.leaf(upperData+3*page))) })
	p.b.sys.Settle()
	if p.run(1000); !e.kernel.on || !e.pins.on {
		t.Errorf("settled again: mapped %v, pinned %v", e.kernel.on, e.pins.on)
	}
}

// A run that has used up its time for mapping, and may not end early, does not lose the mapped kernel by faulting on.
func TestLongRunKeepsMappedKernel(t *testing.T) {
	p := newMappedKernel(t, 0, nil)
	k := &p.b.sys.engine.kernel
	k.mmu = slowMMU{k.mmu, k}
	p.runKernelLoop(incrementAtRBX, upperData+2*page, 1000)
	k.pages.Clear()
	if p.run(500_000); k.busy <= kernelMaxBusy || !k.on {
		t.Errorf("after a run with costs of %d, the kernel is mapped: %v", k.busy, k.on)
	}
}

// slowMMU uses up a run's time with one mapping.
type slowMMU struct {
	core.MMU
	kernel *kernelMMU
}

func (m slowMMU) Map(at, n uintptr, off uint64, stores bool) bool {
	m.kernel.busy += kernelMaxBusy
	return m.MMU.Map(at, n, off, stores)
}
