// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// A takeover is reported only while it can't finish.
func TestStuckTakeover(t *testing.T) {
	for _, c := range []struct {
		store, backup string
		findings      int
	}{{client.Down, control.Fencing, 1}, {client.Up, control.Fencing, 0}, {client.Down, control.Replaying, 0}} {
		i := &registry.VMInfo{Health: []client.Component{{Kind: client.KindStore, Name: "s", State: c.store}}}
		if got := stuckTakeoverRule(i, Facts{copies: map[string]registry.Copy{"b": {Alive: true, State: c.backup}}}); len(got) != c.findings {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
