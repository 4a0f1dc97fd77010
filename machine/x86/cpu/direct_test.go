// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"testing"

	"tandem/host/codemem"
	"tandem/host/mmu"
	"tandem/host/ram"
	"tandem/machine/core"
	"tandem/machine/event"
	"tandem/machine/state"
)

// pair is two guests in a program, of which a is interpreted, and b has the host's MMU from its first step on.
type pair struct {
	t    *testing.T
	a, b *fexGuest
	step event.Step
}

// newPair gives b so much memory for code, and the MMU as change returns it, unless that is nil.
func newPair(t *testing.T, size int, change func(core.MMU) core.MMU) *pair {
	room := roomForCode(t)
	if err := mmu.Check(); err != nil {
		t.Skip(err)
	}
	memory, err := ram.New(64 * fexRAM) // a small guest gets few mappings
	if err != nil {
		t.Fatal(err)
	}
	code, err := codemem.New(size)
	if err != nil {
		t.Fatal(err)
	}
	unit, err := mmu.New(memory, code)
	if err != nil {
		t.Fatal(err)
	}
	before := DirectAfter
	DirectAfter = 0
	t.Cleanup(func() {
		DirectAfter = before
		unit.Close()
		code.Close()
		memory.Close()
	})
	p := &pair{t: t, a: newProgram(t, 1), b: newFEXIn(memory.Bytes()[:fexRAM]).program(t, 1)}
	p.b.sys.Translate(room.RW, room.RX())
	if change != nil {
		p.b.sys.UseMMU(change(unit))
	} else {
		p.b.sys.UseMMU(unit)
	}
	p.both(func(g *fexGuest) {
		g.local.WriteMSR(0x6e0, 0) // no timer
		g.mxcsr = 0x1f80
	})
	p.run(1) // IRETQ
	return p
}

func (p *pair) both(do func(*fexGuest)) {
	do(p.a)
	do(p.b)
}

// run executes steps, and compares.
func (p *pair) run(n uint64) {
	p.t.Helper()
	from := p.a.rip
	usedA, _ := p.a.Run(p.step, n)
	usedB, _ := p.b.Run(p.step, n)
	if d := differ(p.a, p.b); usedA != usedB || d != "" || writtenPages(p.a) != writtenPages(p.b) {
		p.t.Fatalf("after step %d, %d steps from %#x: the state differs, or the list of written pages\n%s", p.step, n, from, d)
	}
	p.step += event.Step(usedA)
}

func writtenPages(g *fexGuest) uint64 {
	h := state.Hasher()
	g.sys.RAM.State(h)
	return h.Sum()
}
