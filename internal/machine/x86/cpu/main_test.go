// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"flag"
	"testing"

	"tandem/internal/base/tier"
)

// TestMain halves the number of random programs in a short run.
func TestMain(m *testing.M) {
	if flag.Parse(); tier.IsShort() {
		*lockSeeds = (*lockSeeds + 1) / 2
	}
	m.Run()
}
