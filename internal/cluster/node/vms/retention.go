// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
)

// lossOfHistory says what an archive would delete because a VM's periods have been shortened. The archive is not read, so the
// history counts as being as old as the VM.
func lossOfHistory(v client.VM, was client.Spec, now time.Time) (lost []string) {
	old, next := vmspec.ArchivingOf(was), vmspec.ArchivingOf(v.Spec)
	if old.Name == "" {
		return nil
	}
	before := func(period time.Duration) string { return now.Add(-period).UTC().Format("2006-01-02 15:04 UTC") }
	longest, age := max(next.Keep, next.Daily), now.Sub(v.Made)
	if longest < max(old.Keep, old.Daily) && longest < age {
		lost = append(lost, fmt.Sprintf("the archive %s would delete all history of %s from before %s", old.Name, v.Name, before(longest)))
	}
	if next.Keep < min(old.Keep, longest, age) {
		lost = append(lost, fmt.Sprintf("the archive %s would keep only one moment a day of %s from before %s", old.Name, v.Name, before(next.Keep)))
	}
	return lost
}
