// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// Rules are refused if some program would ignore them, or if a sender could never match.
func TestCheckRules(t *testing.T) {
	for want, change := range map[string]func(*registry.Snapshot, *client.Spec){
		"":                func(*registry.Snapshot, *client.Spec) {},
		"upgrade a first": func(s *registry.Snapshot, _ *client.Spec) { s.Nodes[0].Release = 10 },
		"tandem migrate": func(s *registry.Snapshot, _ *client.Spec) {
			s.Copies = map[string]map[string]registry.Copy{"db": {"a": {Alive: true, Program: "0.10.0"}}}
		},
		"neither a routed card": func(s *registry.Snapshot, _ *client.Spec) { s.VMs = []client.VM{{Name: "web"}} },
		"through NAT": func(s *registry.Snapshot, _ *client.Spec) {
			s.VMs = []client.VM{{Name: "web", Spec: client.Spec{Network: "route:private,10.237.0.9"}}}
		},
		"room for 64 rules": func(_ *registry.Snapshot, spec *client.Spec) { spec.Allow = slices.Repeat(spec.Allow, 65) },
	} {
		s := &registry.Snapshot{Nodes: []client.Node{{Name: "a", Release: 11}}}
		v := client.VM{Name: "db", Spec: client.Spec{Allow: []string{"tcp:5432,from=web"}}}
		change(s, &v.Spec)
		if err := CheckRules(s, v); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// A machine without a firewall can't join once a VM has rules.
func TestJoiningWithRules(t *testing.T) {
	open, closed := &registry.Snapshot{VMs: []client.VM{{}}}, &registry.Snapshot{VMs: []client.VM{{Spec: client.Spec{Allow: []string{"icmp"}}}}}
	if CheckJoiningRelease(open, "c", 10) != nil || CheckJoiningRelease(closed, "c", 11) != nil || CheckJoiningRelease(closed, "c", 10) == nil {
		t.Error("only an older machine must be refused, and only by a cluster with rules")
	}
}
