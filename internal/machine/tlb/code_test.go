// SPDX-License-Identifier: Apache-2.0

package tlb

import (
	"iter"
	"testing"
)

type testCode struct{ Page }

// testTarget is the only offset at which a testCode is entered.
const testTarget = 8

func (*testCode) Targets(int) iter.Seq2[int, uintptr] {
	return func(yield func(int, uintptr) bool) { yield(testTarget, 0) }
}

type noPairs struct{ forgotten int }

func (*noPairs) ForgetPairs()           {}
func (n *noPairs) ForgetCode(*testCode) { n.forgotten++ }
func (*noPairs) ForgetAllCode()         {}
func (*noPairs) Ended()                 {}

// Pages of code that share a set are all known, as many as it has room for; one more pushes out the oldest. Page 0 is like
// any other, though an empty entry has its address.
func TestCodeSets(t *testing.T) {
	pairs := new(noPairs)
	c := new(Context[*testCode])
	c.Init(pairs, func(uint64) int { return 0 }, 1)
	at := func(i int) uint64 { return uint64(i) * execSets << 12 }
	pages := [execWays + 1]testCode{}
	add := func(i int) { *c.addCode(at(i)) = execEntry[*testCode]{at(i), &pages[i]} }
	known := func(want ...int) {
		t.Helper()
		for i := range pages {
			wanted := false
			for _, w := range want {
				wanted = wanted || w == i
			}
			if got := c.Code(at(i) + 5); (got == &pages[i]) != wanted || got != nil && !wanted {
				t.Errorf("page %d: %p, known should be %v", i, got, want)
			}
		}
	}
	known()
	for i := range execWays {
		add(i)
	}
	known(0, 1, 2, 3)
	c.drop(at(2))
	add(4)
	known(0, 1, 3, 4)
	c.drop(at(0))
	known(1, 3, 4)
	add(0)
	add(2)
	known(0, 2, 3, 4)
	if pairs.forgotten != 3 {
		t.Errorf("%d were forgotten, want 3", pairs.forgotten)
	}
}
