// SPDX-License-Identifier: Apache-2.0

package records

import (
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

// A pair is protected only while etcd would outlive the host of either copy.
func TestVotes(t *testing.T) {
	three := func(c bool) Votes { return Votes{Up: map[string]bool{"a": true, "b": true, "c": c}} }
	for _, c := range []struct {
		name           string
		votes          Votes
		hosts          []string
		enough, stands bool
		says           string
	}{
		{"external", Votes{External: true}, []string{"a", "b"}, true, true, "external"},
		{"external and full", Votes{External: true, Refuses: etcd.ErrFull}, []string{"a", "b"}, false, true, "etcdctl alarm disarm"},
		{"full", Votes{Up: three(true).Up, Refuses: etcd.ErrFull}, []string{"a", "b"}, false, true, "out of space"},
		{"not known yet", Votes{}, []string{"a", "b"}, false, false, "0 of 0"},
		{"one", Votes{Up: map[string]bool{"a": true}}, []string{"a"}, false, false, "add a host or a witness"},
		{"two", Votes{Up: map[string]bool{"a": true, "b": true}}, []string{"a", "b"}, false, false, "2 of 2"},
		{"three", three(true), []string{"a", "b"}, true, true, "3 of 3"},
		{"the third is silent", three(false), []string{"a", "b"}, true, false, "not c: bring that host back"},
		{"the backup's host is silent", three(false), []string{"a", "c"}, true, false, "2 of 3"},
		{"copies on hosts without a vote", three(false), []string{"x", "y"}, true, true, "2 of 3"},
		{"one of four is silent", Votes{Up: map[string]bool{"a": true, "b": true, "c": true, "d": false}}, []string{"a", "b"}, true, false, "3 of 4"},
		{"one of five is silent", Votes{Up: map[string]bool{"a": true, "b": true, "c": true, "d": true, "e": false}}, []string{"a", "b"}, true, true, "4 of 5"},
		{"two of five are silent", Votes{Up: map[string]bool{"a": true, "b": true, "c": true, "d": false, "e": false}}, []string{"a"}, true, false, "not d and e"},
	} {
		in := cluster.Instance{Primary: cluster.Copy{Host: c.hosts[0]}}
		if len(c.hosts) > 1 {
			in.Backup.Host = c.hosts[1]
		}
		if c.votes.Enough() != c.enough || c.votes.Endangered(in) == c.stands || !strings.Contains(c.votes.String(), c.says) {
			t.Errorf("%s: enough %v, endangered %v: %s", c.name, c.votes.Enough(), c.votes.Endangered(in), c.votes)
		}
	}
}

// A change of the CA waits for a witness, unless it is known to be down.
func TestWitnessIsBehind(t *testing.T) {
	s := &registry.Snapshot{Nodes: []client.Node{{Name: "w", Witness: true}}}
	for name, c := range map[string]struct {
		present map[string]bool
		behind  int
	}{"not asked yet": {nil, 1}, "up": {map[string]bool{"w": true}, 1}, "down": {map[string]bool{"w": false}, 0}} {
		rc := &Records{votes: Votes{Present: c.present}}
		if got := rc.UpHostsWhere(s, func(client.Certificate) bool { return true }); len(got) != c.behind {
			t.Errorf("%s: %v", name, got)
		}
	}
}
