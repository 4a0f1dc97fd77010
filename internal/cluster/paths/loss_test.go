// SPDX-License-Identifier: Apache-2.0

package paths

import "testing"

// measure sends the probes of a peer with one network for one measurement. lost gets the number of each probe.
func (m *lossMeter) measure(lost func(n int) bool) Loss {
	first := m.last + slowEvery
	for n := range lossRounds/slowEvery + 10 {
		if !lost(n) {
			m.answered(first+uint64(n)*slowEvery, slowEvery)
		}
	}
	return m.verdict
}

func oneIn(every int) func(int) bool { return func(n int) bool { return n%every == every-1 } }

// Scattered losses make a link lossy. A peer that is away for a while, even several times, does not.
func TestLoss(t *testing.T) {
	for name, c := range map[string]struct {
		lost func(int) bool
		want Loss
	}{
		"nothing is lost":       {func(int) bool { return false }, Clean},
		"0.2 % are lost":        {oneIn(500), Clean},
		"1 % are lost":          {oneIn(100), Unmeasured},
		"2.5 % are lost":        {oneIn(40), Lossy},
		"half are lost":         {oneIn(2), Lossy},
		"three restarts":        {func(n int) bool { return n%400 > 100 && n%400 < 200 }, Clean},
		"down for most of that": {func(n int) bool { return n > 10 && n < 1200 }, Unmeasured},
	} {
		if got := new(lossMeter).measure(c.lost); got != c.want {
			t.Errorf("%s: the verdict is %d, not %d", name, got, c.want)
		}
	}
}

// A lossy link stays so until its loss is far below the limit.
func TestLossEnds(t *testing.T) {
	var m lossMeter
	if m.measure(oneIn(20)); m.measure(oneIn(100)) != Lossy {
		t.Error("a loss of 1 % has ended it")
	}
	if m.measure(oneIn(1000)) != Clean {
		t.Error("a loss of 0.1 % has not ended it")
	}
}
