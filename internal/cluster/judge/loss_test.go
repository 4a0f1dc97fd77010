// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"net/netip"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// A link is lossy if either end says so, and that ends only with a new measurement.
func TestLossyLink(t *testing.T) {
	const link, id = "between a and b", "link-lossy:between-a-and-b"
	lossy, clean := map[string]bool{link: true}, map[string]bool{link: false}
	for name, c := range map[string]struct {
		a, b  map[string]bool
		noted bool
		want  string
	}{
		"nobody has measured it":     {nil, nil, false, ""},
		"one end loses packets":      {clean, lossy, false, id},
		"the daemons have restarted": {nil, nil, true, id},
		"it is repaired":             {clean, nil, true, ""},
	} {
		one := make([]netip.AddrPort, 1)
		s := &registry.Snapshot{Nodes: []client.Node{{Name: "a", Links: one}, {Name: "b", Links: one}},
			Alive: map[string]registry.Alive{"a": {Health: &registry.Report{Lossy: c.a}}, "b": {Health: &registry.Report{Lossy: c.b}}}}
		if c.noted {
			s.Noted.Since = map[string]time.Time{id: noon}
		}
		if got := idsOf(SurveyOf(s, noon).lossRule()); got != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}
