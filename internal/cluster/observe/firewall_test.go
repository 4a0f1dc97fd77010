// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"net/netip"
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// A name stands for its VM's addresses. The servers reach the ports that they check, and nobody else gains by that.
func TestRulesOf(t *testing.T) {
	db := client.Spec{Allow: []string{"tcp:5432,from=web,from=gone"}, Service: 5432, Checks: []string{"tcp:5432", "dns,query=a.example"}}
	s := &registry.Snapshot{Nodes: []client.Node{{Name: "a", Release: 12}}, VMs: []registry.VM{
		{Name: "gone", Deleted: true, Spec: vmspec.Parse(client.Spec{Network: "route:192.0.2.9"})}, {Name: "web", Spec: vmspec.Parse(client.Spec{Network: "route:192.0.2.7"})}}}
	own, ping := "tcp:5432,from=web,from=gone,from=192.0.2.7/32", "icmp,from=169.254.0.0/24"
	if got := RulesOf(s, "db", vmspec.Parse(db)); !slices.Equal(got, []string{own, ping}) {
		t.Errorf("while no server has reported an address: %q", got)
	}
	s.Alive = map[string]registry.Alive{"a": {Sources: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}}
	const from = ",from=10.0.0.1/32"
	want := func(when, option string) {
		t.Helper()
		if got := RulesOf(s, "db", vmspec.Parse(db)); !slices.Equal(got, []string{own, ping + from, "connect:5432" + option + from, "tcp:53" + option + from, "udp:53" + option + from}) {
			t.Errorf("%s: got %q", when, got)
		}
	}
	want("with this release", ",privileged")
	s.Copies = map[string]map[string]registry.Copy{"db": {"a": {Alive: true, Program: "0.11.0"}}}
	want("with a copy that can't read the option", "")
	s.Copies, s.Nodes[0].Release = nil, 11
	want("with a daemon that checks from any port", "")
	if db.Allow = nil; RulesOf(s, "db", vmspec.Parse(db)) != nil {
		t.Error("checks alone make a firewall")
	}
}
