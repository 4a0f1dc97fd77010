// SPDX-License-Identifier: Apache-2.0

package entrance

import (
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// Guests get the gateway's resolver only when no machine and no copy of a routed VM lacks it.
func TestMayLackResolver(t *testing.T) {
	for _, c := range []struct {
		machine client.Release
		copy    string
		want    bool
	}{{11, "0.11.0", false}, {10, "0.11.0", true}, {11, "0.10.0", true}} {
		s := &registry.Snapshot{Nodes: []client.Node{{Name: "a", Release: c.machine}}, VMs: []client.VM{{Name: "db", Spec: client.Spec{Network: "route:192.0.2.7"}}},
			Copies: map[string]map[string]registry.Copy{"db": {"a": {Alive: true, Program: c.copy}}}}
		if got := mayLackResolver(s); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
