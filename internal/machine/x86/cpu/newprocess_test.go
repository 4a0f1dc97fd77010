// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"slices"
	"testing"

	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/x86/isa"
)

// pricedMMU is a host on which a mapping takes so many nanoseconds.
type pricedMMU struct {
	core.MMU
	price int64
}

func (m pricedMMU) Price() int64 { return m.price }

// A program gets the host's MMU when it has run for as long as its mappings will take. That is sooner on a host where they are cheap,
// if other programs have run meanwhile, and if its code is cold.
func TestProgramEarnsItsMappings(t *testing.T) {
	for _, c := range []struct {
		price  int64
		others event.Step
		cold   int // instructions
		direct bool
	}{{20, 0, 0, true}, {200, 0, 0, false}, {200, 4_000_000, 0, true}, {200, 0, 400, true}} {
		p := newPair(t, 4<<20, func(m core.MMU) core.MMU { return pricedMMU{m, c.price} })
		DirectAfter = 5000
		p.both(func(g *fexGuest) {
			for i := range uint64(512) {
				g.place(1<<30 + (511-i)*page) // no two are neighbours in RAM, so each is mapped by itself
			}
		})
		p.execute(touchPages, 1<<30, 2400)
		p.step += c.others
		p.execute(slices.Repeat([]byte{0x90}, c.cold), 0, 1000)
		for range 10 {
			p.run(10_000)
		}
		if direct := p.b.sys.Stats().Translated.Direct > 0; direct != c.direct {
			t.Errorf("%+v: the program runs as direct code: %v", c, direct)
		}
	}
}

// A page counts once however often it is missed, and so does a folio or a huge page.
func TestMappingsAreEstimated(t *testing.T) {
	for _, c := range []struct {
		name        string
		shift       uint64 // of RAM against the addresses
		least, most int64
	}{{"small pages", page, 950, 1024}, {"folios", 16 * page, 60, 64}, {"huge pages", 512 * page, 2, 2}} {
		var a account
		for i := range uint64(3 * 1024) {
			a.addPage(0, 1<<30+i%1024*page, c.shift+i%1024*page)
		}
		if a.mappings < c.least || a.mappings > c.most {
			t.Errorf("4 MiB in %s count as %d mappings", c.name, a.mappings)
		}
	}
}

// A flush hands over the memory of all translations, and nothing there is used again.
func TestFlushReleasesCode(t *testing.T) {
	const breakpoint = 0xcc
	for _, after := range []int64{0, never} {
		p, released := newPair(t, 4<<20, nil), 0
		DirectAfter = after
		p.b.sys.OnFlush(func(unused []byte) {
			released += len(unused)
			copy(unused, slices.Repeat([]byte{breakpoint}, len(unused)))
		})
		for range 20 {
			p.run(2000)
			p.b.sys.engine.flushCode()
		}
		if size := p.b.sys.Stats().CodeSize; released < 20*(size-1<<20) {
			t.Errorf("20 flushes of %d bytes have released %d", size, released)
		}
	}
}

// slowClock lets a second pass for each so many steps.
type slowClock struct {
	steady
	perSecond event.Step
}

func (c slowClock) At(s event.Step) event.Ticks {
	return event.Ticks(s/c.perSecond) * event.TicksPerSecond
}

// The kernel settles in the first quiet second after programs have run, and only once. It does not in a boot loader's menu, or while the boot is busy.
func TestSettlesAtRest(t *testing.T) {
	for _, c := range []struct {
		name      string
		programs  bool
		perSecond event.Step
		flushes   uint64
	}{{"at rest", true, restSteps / 4, 1}, {"booting", true, 4 * restSteps, 0}, {"in a menu", false, restSteps / 4, 0}} {
		p := newPair(t, 4<<20, nil)
		e := &p.b.sys.engine
		if e.settled.ranPrograms = false; c.programs {
			p.execute(incrementAtRBX, lockData, 10)
		}
		e.sys.Clock = slowClock{perSecond: c.perSecond}
		for second := range event.Step(10) {
			e.settleAtRest(second * c.perSecond)
		}
		if e.jit.Stats.Resets != c.flushes || e.pins.on != (c.flushes > 0) {
			t.Errorf("%s: %d flushes, and the kernel is pinned: %v", c.name, e.jit.Stats.Resets, e.pins.on)
		}
		if c.flushes > 0 && e.flush.threshold == 0 {
			t.Errorf("%s: the code of the first load would not be translated again", c.name)
		}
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
	// The credit would outlast the faults of one run, so they are counted too.
	prices := p.b.sys.engine.direct.Prices()
	if faults := (k.busy - kernelMaxBusy - kernelTouchCost - prices.Map) / prices.Fault; faults > 10 {
		t.Errorf("the run has faulted %d times", faults)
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
