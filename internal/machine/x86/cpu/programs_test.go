// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"testing"

	"tandem/internal/machine/core"
)

// A program is promoted at once if its executable has gained from that, and late if it has lost, whatever its mappings seem to cost.
func TestProgramRunsAsLastTime(t *testing.T) {
	for _, c := range []struct {
		name   string
		price  int64 // at 20 it earns its mappings, and at 200 it does not
		past   programRecord
		direct bool
	}{
		{"has gained", 200, programRecord{balance: 1}, true},
		{"has lost", 20, programRecord{steps: 1_000_000, balance: -1}, false},
		{"has lost in a shorter run", 20, programRecord{steps: 10_000, balance: -1}, true},
	} {
		p := newPair(t, 4<<20, func(m core.MMU) core.MMU { return pricedMMU{m, c.price} })
		DirectAfter = 5000
		p.both(func(g *fexGuest) {
			for i := range uint64(512) {
				g.place(1<<30 + (511-i)*page)
			}
		})
		p.execute(touchPages, 1<<30, 2400)
		c.past.executable = p.b.ctx.run.executable
		record, _ := p.b.sys.engine.programs.find(c.past.executable)
		*record = c.past
		for range 10 {
			p.run(10_000)
		}
		if direct := p.b.sys.Stats().Translated.Direct > 0; direct != c.direct {
			t.Errorf("a program that %s runs as direct code: %v", c.name, direct)
		}
		if p.b.ctx.Ended(); record.steps < 50_000 || record.steps > 200_000 {
			t.Errorf("a program that %s has ended after 100,000 steps, and its record has %d", c.name, record.steps)
		}
	}
}

// Over many runs, a program that gains is always promoted, and one that loses wastes only a small share of its time.
func TestProgramHistory(t *testing.T) {
	defer func(usual int64) { DirectAfter = usual }(DirectAfter)
	DirectAfter = 2 << 20
	const runs, steps = 1000, 32 << 20
	for _, c := range []struct {
		name           string
		estimate, cost int64
		least, most    int // promotions
	}{
		{"gains", steps / 2, steps / 2, runs - 1, runs - 1},
		{"gains against the estimate", 2 * steps, steps / 2, runs - 2*retryShare, runs - 2},
		{"loses", steps / 2, 2 * steps, 2, runs / retryShare},
	} {
		var h programHistory
		promotions := 0
		for i := range runs {
			run := programRun{executable: 7, steps: steps}
			if past, known := h.find(7); known && past.balance > 0 {
				promotions++
				run.steps, run.promoted = 0, true
				run.addDirect(steps, c.cost)
			} else if i == 0 { // it is cold, and is promoted just before its end
				run.promoted, run.gained = true, -steps
			}
			h.note(run, c.estimate)
		}
		if promotions < c.least || promotions > c.most {
			t.Errorf("a program that %s is promoted in %d of %d runs", c.name, promotions, runs)
		}
	}
}

// A program is known by its executable, and not by the loader or the stack, which all programs use first.
func TestExecutableIsRecognized(t *testing.T) {
	var a, b programRun
	for _, r := range []*programRun{&a, &b} {
		r.addPage(0x7f12_3456_7000, 5*page)
	}
	a.addPage(0x5612_3456_7000, 8*page)
	b.addPage(0x5598_7654_3000, 9*page)
	a.addPage(0x5612_3456_8000, 9*page)
	if a.executable == b.executable || a.executable == 0 {
		t.Errorf("two executables are known as %d and %d", a.executable, b.executable)
	}
}
