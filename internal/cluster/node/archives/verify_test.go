// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"testing"
	"time"

	"tandem/internal/cluster/registry"
)

func TestVerifyIsDue(t *testing.T) {
	now := time.Now()
	ago := func(hours time.Duration) time.Time { return now.Add(-hours * time.Hour) }
	const week = 7 * 24
	for name, c := range map[string]struct {
		record     registry.ArchiveCheck
		age, every time.Duration
		due        bool
	}{
		"a new VM":                    {registry.ArchiveCheck{}, 0, week, false},
		"one that was never verified": {registry.ArchiveCheck{}, 2, week, true},
		"never":                       {registry.ArchiveCheck{}, 2, 0, false},
		"one that is under way":       {registry.ArchiveCheck{Began: now}, 200, week, false},
		"one that was interrupted":    {registry.ArchiveCheck{Began: ago(2)}, 200, week, true},
		"a recent success":            {registry.ArchiveCheck{Ended: ago(week - 1)}, 200, week, false},
		"an old success":              {registry.ArchiveCheck{Ended: ago(week + 1)}, 200, week, true},
		"a failure before the base":   {registry.ArchiveCheck{Ended: ago(4), Error: "damage"}, 200, week, true},
		"a failure after the base":    {registry.ArchiveCheck{Ended: ago(2), Error: "damage"}, 200, week, false},
	} {
		if due := verifyIsDue(c.record, ago(c.age), c.every*time.Hour, ago(3), now); due != c.due {
			t.Errorf("%s: due is %t", name, due)
		}
	}
}
