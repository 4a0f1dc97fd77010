// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
)

// Cutting the power loses files only while a guest with a disk runs, or may run.
func TestLossOfPowerCut(t *testing.T) {
	running := registry.Copy{Token: "p", Role: RolePrimary, State: control.Solo, Alive: true, Epoch: 1}
	crashed, off := running, registry.Copy{Token: "p", Epoch: 1, End: control.EndOff}
	crashed.Crash = "its kernel panicked"
	for name, c := range map[string]struct {
		primary      registry.Copy
		disk         client.Disk
		silent, lose bool
	}{
		"it runs":            {primary: running, disk: "replicated:3f9c0a51d2e7", lose: true},
		"its host is silent": {primary: running, disk: "nbd://store/db", silent: true, lose: true},
		"it has no disk":     {primary: running, disk: client.EmptyDrive},
		"it has crashed":     {primary: crashed, disk: "nbd://store/db"},
		"it has shut down":   {primary: off, disk: "nbd://store/db"},
	} {
		v := registry.VM{Name: "db", Power: true, Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{c.disk}})}
		s := &registry.Snapshot{Claims: map[string]registry.Claim{"db": {Epoch: 1, Owner: "p", Node: "a"}}, States: map[string]registry.State{"db": {Epoch: 1}},
			Copies: map[string]map[string]registry.Copy{"db": {"a": c.primary}}, Alive: map[string]registry.Alive{"a": {}}}
		if c.silent {
			clear(s.Alive)
		}
		if lost := LossOfPowerCut(s, v); len(lost) > 0 != c.lose {
			t.Errorf("%s: %q", name, lost)
		}
	}
}
