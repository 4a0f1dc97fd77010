// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// lossOfHistory says what an archive would delete because a VM's periods have been shortened. The archive is not read, so the
// history counts as being as old as the VM. A VM whose archive was switched off may return to it.
func lossOfHistory(v registry.VM, was vmspec.Spec, now time.Time) (lost []string) {
	old, next := was.Archive(), v.Spec.Archive()
	if !was.HadArchive() {
		return nil
	}
	archive := strings.TrimSpace("the archive " + cmp.Or(old.Name, next.Name))
	before := func(period time.Duration) string { return now.Add(-period).UTC().Format("2006-01-02 15:04 UTC") }
	longest, age := max(next.Keep, next.Daily), now.Sub(v.Made)
	if longest < max(old.Keep, old.Daily) && longest < age {
		lost = append(lost, fmt.Sprintf("%s would delete all history of %s from before %s", archive, v.Name, before(longest)))
	}
	if next.Keep < min(old.Keep, longest, age) {
		lost = append(lost, fmt.Sprintf("%s would keep only one moment a day of %s from before %s", archive, v.Name, before(next.Keep)))
	}
	return lost
}
