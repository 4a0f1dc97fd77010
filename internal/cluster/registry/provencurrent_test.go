// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"testing"
	"time"

	"tandem/client"
)

// A doubted copy is trusted again only when the very server that was left behind has compared its own.
func TestVindicated(t *testing.T) {
	v, claim := VM{Name: "db"}, Claim{Epoch: 3, Owner: "P"}
	for what, change := range map[string]func(*Snapshot){
		"":                   func(*Snapshot) {},
		"b has not compared": func(s *Snapshot) { delete(s.Storage, "b") },
		"b was removed":      func(s *Snapshot) { s.Nodes = s.Nodes[:1] },
		"b was replaced":     func(s *Snapshot) { s.Nodes[1].Joined = time.Unix(1, 0) },
		"the VM has gone on": func(s *Snapshot) { s.Claims["db"] = Claim{Epoch: 4, Owner: "Q"} },
	} {
		s := &Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "b"}, {Name: "w", Witness: true}}, Claims: map[string]Claim{"db": claim},
			Storage: map[string]Storage{"a": {VMs: map[string]DiskFiles{"db": {Distrusted: []Claim{claim}}}}, "b": {Checked: map[string]string{"db": "F"}}}}
		s.Forks = map[string]Forks{"db": {List: []Fork{{ID: "F", Servers: s.Servers()}}}}
		if change(s); s.IsProvenCurrent(v, "a") != (what == "") {
			t.Errorf("the answer is wrong for %q", what)
		}
	}
}
