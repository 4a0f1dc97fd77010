// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// Rules are refused if they use what only the daemon may, or if a sender could never match.
func TestCheckRules(t *testing.T) {
	for want, change := range map[string]func(*registry.Snapshot, *client.Spec){
		"":                      func(*registry.Snapshot, *client.Spec) {},
		"only from=":            func(_ *registry.Snapshot, spec *client.Spec) { spec.Allow = []string{"tcp:22,privileged"} },
		"neither a routed card": func(s *registry.Snapshot, _ *client.Spec) { s.VMs = []registry.VM{{Name: "web"}} },
		"through NAT": func(s *registry.Snapshot, _ *client.Spec) {
			s.VMs = []registry.VM{{Name: "web", Spec: vmspec.Parse(client.Spec{Network: "route:private,10.237.0.9"})}}
		},
		"room for 64 rules": func(_ *registry.Snapshot, spec *client.Spec) { spec.Allow = slices.Repeat(spec.Allow, 65) },
	} {
		s := &registry.Snapshot{Nodes: []client.Node{{Name: "a", Release: 11}}}
		v := registry.VM{Name: "db", Spec: vmspec.Parse(client.Spec{Allow: []string{"tcp:5432,from=web"}})}
		v.Spec = v.Spec.Edit(func(spec *client.Spec) { change(s, spec) })
		if err := CheckRules(s, v); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
