// SPDX-License-Identifier: Apache-2.0

package overview

import (
	"testing"

	"tandem/client"
	"tandem/internal/cluster"
)

// The overview does not name a backup that is gone.
func TestPlacesOfLostBackup(t *testing.T) {
	for state, want := range map[cluster.CopyState]string{cluster.Syncing: "on a, backup on b", cluster.Lost: "on a", cluster.Dead: "on a"} {
		v := client.VMInfo{Primary: &client.CopyInfo{Node: "a"}, Backup: &client.CopyInfo{Node: "b", State: state.String()}}
		if got := placesOf(v); got != want {
			t.Errorf("with a backup that is %v: %q, want %q", state, got, want)
		}
	}
}
