// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// A copy is pending until it reports the card's settings. One of release 0.10 reports none, and its card can't have changed.
func TestPendingCopies(t *testing.T) {
	v := client.VM{Name: "web", Spec: client.Spec{Network: "route:192.0.2.7"}}
	reports := func(settings string) registry.Alive {
		return registry.Alive{Packets: map[string]registry.Packets{"web": {Route: registry.DigestRoute(settings), MTU: 1500}}}
	}
	for _, c := range []struct {
		program, settings string
		pending           bool
	}{{"0.11.0", "192.0.2.7", false}, {"0.11.0", "192.0.2.8", true}, {"0.11.0", "", true}, {"0.10.0", "", false}} {
		s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "b"}}, Claims: map[string]registry.Claim{"web": {Node: "a"}},
			Copies: map[string]map[string]registry.Copy{"web": {"a": {Alive: true}, "b": {Alive: true, Program: c.program}}},
			Alive:  map[string]registry.Alive{"a": reports("192.0.2.7"), "b": reports(c.settings)}}
		if got := RoutedCardOf(s, v).Pending; len(got) > 0 != c.pending {
			t.Errorf("%+v: %q are pending", c, got)
		}
	}
}
