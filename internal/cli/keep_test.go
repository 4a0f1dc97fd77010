// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"testing"

	"tandem/client"
)

// A change of a schedule's interval does not bring back the default number of snapshots, which would delete the others.
func TestScheduleKeepsItsValues(t *testing.T) {
	old, flags := &client.Schedule{Every: 86400, Keep: 90}, client.ScheduleRequest{Every: 3600, Keep: 7}
	for given, want := range map[string]client.ScheduleRequest{"every": {Every: 3600, Keep: 90}, "keep": {Every: 86400, Keep: 7}} {
		if q, err := changedSchedule(old, func(flag string) bool { return flag == given }, flags, ""); err != nil || q != want {
			t.Errorf("with --%s: %+v, %v", given, q, err)
		}
	}
}
