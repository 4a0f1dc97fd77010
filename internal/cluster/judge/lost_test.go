// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"testing"

	"tandem/client"
)

// A backup that was ordered on a host without power is lost. One that follows its primary does not depend on its host's daemon.
func TestMarkLost(t *testing.T) {
	backups := []*client.CopyInfo{{Node: "up", State: "cloning"}, {Node: "off", State: "cloning"}, {Node: "off", State: "protected"}}
	Survey{alive: map[string]bool{"up": true}}.MarkLost(backups)
	for at, want := range []string{"cloning", "lost", "protected"} {
		if backups[at].State != want {
			t.Errorf("backup %d is %s", at, backups[at].State)
		}
	}
}
