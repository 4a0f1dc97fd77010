// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"maps"
	"slices"

	"tandem/internal/cluster/condition"
)

// targetRule finds the targets of notifications that take no messages.
func (y Survey) targetRule() (list []condition.Finding) {
	for _, name := range slices.Sorted(maps.Keys(y.snapshot.Failing)) {
		list = append(list, condition.Finding{Kind: condition.TargetFailing, Subject: name,
			Summary: "the notification target " + name + " takes no messages", Evidence: y.snapshot.Failing[name].Trouble})
	}
	return list
}
