// SPDX-License-Identifier: Apache-2.0

package node

import (
	"testing"

	"tandem/host/control"
	"tandem/registry"
)

// A backup that was ordered but never started ends with its VM, so that a restore need not wait for
// it. That also holds if its host had an earlier backup in the same epoch, but not if it has tried
// to start the VM since.
func TestUnstartedBackupEndsWithVM(t *testing.T) {
	for _, c := range []struct {
		name  string
		last  registry.Copy
		ended bool
	}{
		{"no copy", registry.Copy{}, true},
		{"a backup of an earlier epoch", registry.Copy{Token: "old", Role: roleBackup, Epoch: 3, End: control.EndKilled}, true},
		{"a dismissed backup of this epoch", registry.Copy{Token: "old", Role: roleBackup, Epoch: 4, End: control.EndHalted}, true},
		{"a backup that still runs", registry.Copy{Token: "old", Role: roleBackup, Epoch: 4, Alive: true}, false},
		{"a later primary", registry.Copy{Token: "new", Role: rolePrimary, Epoch: 4, End: control.EndFailed}, false},
	} {
		s := &registry.Snapshot{
			Claims: map[string]registry.Claim{"vm": {Epoch: 3, Owner: "P", Node: "a"}},
			States: map[string]registry.State{"vm": {Backup: &registry.Backup{Host: "b", Token: "B", Owner: "P", Epoch: 3}}},
			Copies: map[string]map[string]registry.Copy{"vm": {"a": {Token: "P", Role: rolePrimary, Epoch: 3, End: control.EndOff}, "b": c.last}},
		}
		if got := hasEnded(s, registry.VM{Name: "vm"}, "a", "fill"); got != c.ended {
			t.Errorf("the backup's host has last reported %s: ended is %v, want %v", c.name, got, c.ended)
		}
	}
}
