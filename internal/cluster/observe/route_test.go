// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"cmp"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
)

// A copy that could serve is pending until it reports the card's settings.
func TestPendingCopies(t *testing.T) {
	const now, before = "192.0.2.7", "192.0.2.8"
	v := registry.VM{Name: "web", Power: true, FT: true, Spec: vmspec.Parse(client.Spec{Network: "route:" + now})}
	for what, c := range map[string]struct {
		reports map[string]string
		dropped bool // the primary goes on without the backup
		pending string
	}{
		"both have it":               {reports: map[string]string{"a": now, "b": now}},
		"the backup lacks it":        {reports: map[string]string{"a": now, "b": before}, pending: "b"},
		"its daemon is stopped":      {reports: map[string]string{"a": now}, pending: "b"},
		"the primary's is stopped":   {reports: map[string]string{"b": now}, pending: "a"},
		"the backup's host has died": {reports: map[string]string{"a": now, "b": before}, dropped: true},
	} {
		claim := registry.Claim{Node: "a", Owner: "first", Epoch: 2}
		if c.dropped {
			claim.Epoch++
		}
		s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "b"}}, Claims: map[string]registry.Claim{"web": claim}, Alive: map[string]registry.Alive{},
			States: map[string]registry.State{"web": {Backup: &registry.Backup{Host: "b", Token: "second", Owner: "first", Epoch: 2}}},
			Copies: map[string]map[string]registry.Copy{"web": {"a": {Alive: true, Token: "first"}, "b": {Alive: true, Token: "second", State: control.Replaying}}}}
		for host, settings := range c.reports {
			s.Alive[host] = registry.Alive{Packets: map[string]registry.Packets{"web": {Route: registry.DigestRoute(settings), MTU: 1500}}}
		}
		if got := cmp.Or(RoutedCardOf(s, v), new(client.RoutedCard)).Pending; strings.Join(got, " ") != c.pending {
			t.Errorf("%s: %q are pending", what, got)
		}
	}
}
