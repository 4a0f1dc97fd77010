// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"testing"
)

// A copy may be newer than a fork's data exactly if its mark has a claim that the surviving history lacks.
func TestMayBeNewer(t *testing.T) {
	p1, p2, q2, q3 := Claim{Epoch: 1, Owner: "p"}, Claim{Epoch: 2, Owner: "p"}, Claim{Epoch: 2, Owner: "q"}, Claim{Epoch: 3, Owner: "q"}
	for _, c := range []struct {
		name     string
		survived []Claim
		copy     DiskFiles
		newer    bool
	}{
		{"both lost power together", []Claim{p1}, DiskFiles{Claims: []Claim{p1}}, false},
		{"the survivor has claimed since", []Claim{q2, p1}, DiskFiles{Claims: []Claim{p1}}, false},
		{"it was stale before", []Claim{q3, q2}, DiskFiles{Claims: []Claim{p1}}, false},
		{"it is incomplete", []Claim{p1}, DiskFiles{Incomplete: true}, false},
		{"it went on alone", []Claim{p1}, DiskFiles{Claims: []Claim{p2, p1}}, true},
		{"both went on", []Claim{q2, p1}, DiskFiles{Claims: []Claim{p2, p1}}, true},
		{"it is the last server's, and another copy was chosen", []Claim{p1}, DiskFiles{Distrusted: []Claim{p2, p1}}, true},
		{"an incomplete copy was chosen", nil, DiskFiles{Claims: []Claim{p1}}, true},
	} {
		v := VM{Name: "db"}
		s := &Snapshot{Storage: map[string]Storage{"a": {VMs: map[string]DiskFiles{"db": c.copy}}}}
		s.Forks = map[string]Forks{"db": *s.WithFork(v, Fork{ID: "first", Claims: c.survived})}
		s.Forks["db"] = *s.WithFork(v, Fork{ID: "second", Claims: []Claim{{Epoch: 9}}})
		if got := s.MayBeNewer(v, "a"); got != c.newer {
			t.Errorf("%s: %v", c.name, got)
		}
		s.Storage["a"] = Storage{VMs: s.Storage["a"].VMs, Checked: map[string]string{"db": "first"}}
		if s.MayBeNewer(v, "a") {
			t.Errorf("%s: a fork counts again after it was checked", c.name)
		}
	}
}

// Data that has been through a fork which the records lack vouches only for the claims in its own mark.
func TestSurvivorFromAnotherHistory(t *testing.T) {
	shared, lost := Claim{Epoch: 2, Owner: "p"}, Claim{Epoch: 3, Owner: "q"}
	f := Fork{Claims: []Claim{{Epoch: 5, Owner: "r"}, shared}, Foreign: true}
	if !f.Includes([]Claim{shared}) || f.Includes([]Claim{lost, shared}) {
		t.Errorf("it includes the shared claim: %v, and the lost one: %v", f.Includes([]Claim{shared}), f.Includes([]Claim{lost, shared}))
	}
}

// A copy that has taken part in a fork which the records lack is kept unless they name its claim, however low its epoch is.
func TestCopyFromAnotherHistory(t *testing.T) {
	v, old, ours := VM{Name: "db"}, Claim{Epoch: 2, Owner: "old"}, Claim{Epoch: 9, Owner: "ours", Node: "a"}
	for _, c := range []struct {
		checked string
		claim   Claim
		want    bool
	}{
		{"first", Claim{Epoch: 6, Owner: "theirs"}, false},
		{"unknown", Claim{Epoch: 6, Owner: "theirs"}, true},
		{"unknown", Claim{Epoch: 9, Owner: "theirs"}, true},
		{"unknown", Claim{Epoch: 9, Owner: "ours"}, false},
	} {
		s := &Snapshot{SideRecords: SideRecords{Forks: map[string]Forks{"db": {List: []Fork{{ID: "first", Claims: []Claim{old}}, {ID: "second", Claims: []Claim{ours}}}}}},
			Storage: map[string]Storage{"b": {Checked: map[string]string{"db": c.checked}, VMs: map[string]DiskFiles{"db": {Claims: []Claim{c.claim}}}}}}
		if got := s.MayBeNewer(v, "b"); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
