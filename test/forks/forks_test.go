// SPDX-License-Identifier: Apache-2.0

package forks

import (
	"testing"

	"tandem/internal/base/tier"
)

func TestSeeds(t *testing.T) {
	var sum Counts
	for seed := range uint64(tier.Rounds(2000)) {
		c, err := Run(seed)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		sum = Counts{sum.Forks + c.Forks, sum.Interrupted + c.Interrupted, sum.GivenWay + c.GivenWay, sum.SetAside + c.SetAside, sum.Ended + c.Ended}
	}
	if t.Logf("%+v", sum); min(sum.Forks, sum.Interrupted, sum.GivenWay, sum.SetAside, sum.Ended) == 0 {
		t.Error("the seeds do not reach all that they are about")
	}
}
