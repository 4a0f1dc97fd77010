// SPDX-License-Identifier: Apache-2.0

package observe_test

import (
	"testing"

	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// A VM that was stopped while its other server is off has ended, but only if its primary had gone on without that server's copy.
func TestEndedWithoutSilentServer(t *testing.T) {
	for _, role := range []string{observe.RoleBackup, observe.RolePrimary} {
		for epoch, want := range map[uint64]bool{3: false, 4: true} {
			s := &registry.Snapshot{
				Alive:  map[string]registry.Alive{"a": {}},
				Claims: map[string]registry.Claim{"vm": {Epoch: epoch, Owner: "P", Node: "a"}},
				States: map[string]registry.State{"vm": {Backup: &registry.Backup{Host: "b", Token: "B", Owner: "P", Epoch: 3}, Memory: 1}},
				Copies: map[string]map[string]registry.Copy{"vm": {"a": {Token: "P", Role: observe.RolePrimary, End: control.EndOff},
					"b": {Token: "B", Role: role, Epoch: 3, Alive: true, State: control.Replaying}}},
			}
			if got := observe.HasEnded(s, registry.VM{Name: "vm"}, "a", "fill"); got != want {
				t.Errorf("with a silent %s of epoch 3, and a claim of epoch %d: ended is %v", role, epoch, got)
			}
		}
	}
}

// The same holds if a new backup was ordered there in the seconds before the server's silence was noticed.
func TestEndedWithOrderForSilentServer(t *testing.T) {
	s := &registry.Snapshot{
		Alive:  map[string]registry.Alive{"a": {}},
		Claims: map[string]registry.Claim{"vm": {Epoch: 4, Owner: "P", Node: "a"}},
		States: map[string]registry.State{"vm": {Backup: &registry.Backup{Host: "b", Token: "new", Owner: "P", Epoch: 4}, Memory: 1}},
		Copies: map[string]map[string]registry.Copy{"vm": {"a": {Token: "P", Role: observe.RolePrimary, End: control.EndOff},
			"b": {Token: "old", Role: observe.RoleBackup, Epoch: 3, Alive: true, State: control.Replaying}}},
	}
	if !observe.HasEnded(s, registry.VM{Name: "vm"}, "a", "fill") {
		t.Error("it has not ended")
	}
}
