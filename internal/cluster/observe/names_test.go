// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"testing"

	"tandem/internal/cluster/registry"
)

// A full cluster takes no new VM.
func TestNumberOfVMs(t *testing.T) {
	for count, fits := range map[int]bool{MaxVMs - 1: true, MaxVMs: false} {
		if err := CheckFree(&registry.Snapshot{VMs: make([]registry.VM, count)}, "new"); (err == nil) != fits {
			t.Errorf("beside %d VMs: %v", count, err)
		}
	}
}
