// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/paths"
	"tandem/internal/cluster/registry"
)

func TestLinks(t *testing.T) {
	const fine, cut, mute = "", "cut", "-" // what one end says of a network; a machine that is down says nothing
	for _, c := range []struct {
		what   string
		a, b   []string // by network
		states string
		status cluster.Word // of a VM whose backup on b is starting
	}{
		{"all is well", []string{fine}, []string{fine}, "up", cluster.IsStarting},
		{"the link is cut", []string{cut}, []string{cut}, "down", cluster.NeedsBackup},
		{"b has just died, and its last report stands", []string{cut}, []string{fine}, "unknown", cluster.IsStarting},
		{"b is down", []string{cut, cut}, []string{mute, mute}, "unknown unknown", cluster.IsStarting},
		{"the first of two is cut", []string{cut, fine}, []string{fine, fine}, "down up", cluster.IsStarting},
		{"a witness reports nothing", []string{fine, cut}, []string{mute, mute}, "up down", cluster.IsStarting},
		{"both are cut", []string{cut, cut}, []string{cut, cut}, "down down", cluster.NeedsBackup},
	} {
		s := &registry.Snapshot{Alive: map[string]registry.Alive{}}
		for host, says := range map[string][]string{"a": c.a, "b": c.b} {
			report := &registry.Report{}
			for network, trouble := range says {
				if trouble != mute {
					report.Checks = append(report.Checks, registry.Check{Subject: client.Subject(client.KindLink, LinkName("b", "a", network)), Trouble: trouble})
				}
			}
			s.Nodes = append(s.Nodes, client.Node{Name: host, Links: make([]netip.AddrPort, len(says))})
			s.Alive[host] = registry.Alive{Health: report}
		}
		sv := SurveyOf(s, time.Now())
		var states []string
		all, _ := sv.links()
		for _, link := range all {
			states = append(states, link.State)
		}
		i := registry.VMInfo{VM: registry.VM{Name: "db", Power: true, FT: true}, Primary: &client.CopyInfo{Node: "a"}, Backup: &client.CopyInfo{Node: "b"}}
		sv.Describe(&i, Facts{Plan: cluster.Status{Word: cluster.IsStarting}})
		named := strings.Contains(i.Detail, LinkName("a", "b", paths.First)+" is down")
		if got := strings.Join(states, " "); got != c.states || i.Status != c.status.String() || named != (c.status == cluster.NeedsBackup) {
			t.Errorf("%s: the links are %q, and the VM is %q (%s); want %q and %q", c.what, got, i.Status, i.Detail, c.states, c.status)
		}
	}
}
