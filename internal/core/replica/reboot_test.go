// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
)

// The third reboot in a row is a loop, which is reported ever more rarely. Ten minutes without a reboot end the row.
func TestRebootsInRow(t *testing.T) {
	var b reboots
	var now ft.Time
	var got []report.EventKind
	for n, minutes := range []ft.Time{1, 9, 10, 1, 9, 1, 1, 1, 1, 1, 1, 10} {
		now += minutes * 60 * ft.Second
		for range 2 {
			if e, due := b.note(uint64(n+1), now); due {
				got = append(got, e.Kind)
			}
		}
	}
	if want := []report.EventKind{report.Rebooted, report.Rebooted, report.Rebooted, report.Rebooted, report.RebootLoop, report.RebootLoop, report.RebootLoop, report.Rebooted}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
