// SPDX-License-Identifier: Apache-2.0

package probe

import "tandem/internal/cluster/registry"

// boot lets the pass of a test end when the guest crashes or is reset. Failures count on, so a guest that keeps resetting is still found to be down.
type boot struct {
	powerOns uint64
	crash    string
	proven   bool // the test has passed since those two last changed
}

// follow takes the primary's record.
func (b *boot) follow(primary registry.Copy) {
	if primary.PowerOns != b.powerOns || primary.Crash != b.crash {
		*b = boot{powerOns: primary.PowerOns, crash: primary.Crash}
	}
}
