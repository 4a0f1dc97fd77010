// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// Repaired sectors are a warning about the host that had them, for as long as it has a copy.
func TestRepairedSectors(t *testing.T) {
	i := &registry.VMInfo{DiskCopies: []client.DiskCopy{{Host: "a"}, {Host: "b"}}}
	if got := idsOf(repairRule(i)); got != "" {
		t.Errorf("before a verification: %q", got)
	}
	i.Verification = &client.Verification{Completed: &client.VerifyRun{Repaired: map[string]uint64{"b": 3, "gone": 1}}}
	if got := idsOf(repairRule(i)); got != "disk-repaired:b" {
		t.Errorf("after a repair: %q", got)
	}
}
