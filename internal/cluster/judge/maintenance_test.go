// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// A host is not free until its dismissed backup has ended, both before and after the primary claims the next epoch.
func TestMaintenanceAwaitsDismissedBackup(t *testing.T) {
	b := client.Node{Name: "b", Evacuation: "force"}
	for _, epoch := range []uint64{2, 3} {
		for runs, want := range map[bool]client.Maintenance{true: client.MaintenanceEntering, false: client.MaintenanceReady} {
			s := &registry.Snapshot{
				Nodes: []client.Node{{Name: "a"}, b}, VMs: []registry.VM{{Name: "db", Power: true}},
				Alive:  map[string]registry.Alive{"a": {}, "b": {}},
				Claims: map[string]registry.Claim{"db": {Epoch: epoch, Owner: "P", Node: "a"}},
				States: map[string]registry.State{"db": {}},
				Copies: map[string]map[string]registry.Copy{"db": {
					"a": {Token: "P", Role: observe.RolePrimary, Epoch: epoch, Alive: true, State: control.Solo},
					"b": {Token: "B", Role: observe.RoleBackup, Epoch: 3, Alive: runs, State: control.Replaying}}},
			}
			if got, needs := SurveyOf(s, time.Now()).Maintenance(b, nil); got != want {
				t.Errorf("in epoch %d, with a backup that runs (%v): %s (%s), want %s", epoch, runs, got, needs, want)
			}
		}
	}
}
