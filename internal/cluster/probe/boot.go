// SPDX-License-Identifier: Apache-2.0

package probe

import "tandem/internal/cluster/registry"

// boot tracks what a test has shown since the guest last crashed or was reset. The series keeps its own count of
// failures across a reset, so a guest that keeps resetting is still found to be down.
type boot struct {
	powerOns uint64
	crash    string
	proven   bool // the test has passed since powerOns or crash last changed
	streak   streak
}

// follow starts again if the primary's record shows a new crash or reset.
func (b *boot) follow(primary registry.Copy) {
	if primary.PowerOns != b.powerOns || primary.Crash != b.crash {
		*b = boot{powerOns: primary.PowerOns, crash: primary.Crash}
	}
}
