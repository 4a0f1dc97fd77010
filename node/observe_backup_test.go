// SPDX-License-Identifier: Apache-2.0

package node

import (
	"testing"

	"tandem/host/control"
	"tandem/registry"
)

// A backup that was ordered and never started ends with its VM, but not with a crashed primary.
func TestOrderedBackupEndsWithVM(t *testing.T) {
	claim := registry.Claim{Epoch: 3, Owner: "P", Node: "a"}
	state := registry.State{Backup: &registry.Backup{Host: "b", Token: "B", Owner: "P", Epoch: 3}}
	for _, c := range []struct {
		primary registry.Copy
		there   bool
	}{
		{registry.Copy{Token: "P", Alive: true, State: "Solo"}, true},
		{registry.Copy{Token: "P", End: control.EndFailed}, true},
		{registry.Copy{Token: "P", End: control.EndOff}, false},
	} {
		if got := backupOf(claim, state, *state.Backup, map[string]registry.Copy{"a": c.primary}); there(got) != c.there {
			t.Errorf("with the primary %+v the backup is %v", c.primary, got.State)
		}
	}
}
