// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// A copy goes to another failure domain if there is one, and last of all to a host that is being emptied.
func TestBestForCopy(t *testing.T) {
	s := &registry.Snapshot{
		Nodes:  []client.Node{{Name: "a", Domain: "x"}, {Name: "leaving", Evacuation: observe.Evacuate}, {Name: "near", Domain: "x"}, {Name: "far"}, {Name: "runs it"}},
		Copies: map[string]map[string]registry.Copy{"web": {"runs it": {Alive: true}, "near": {Alive: true}}},
	}
	var got []string
	for _, h := range BestForCopy(s, "web", "a", s.Nodes[1:]) {
		got = append(got, h.Name)
	}
	if want := []string{"runs it", "far", "near", "leaving"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// The snapshot for a clone is temporary while that clone's disks are being filled, and deleted afterwards.
func TestTemporarySnapshot(t *testing.T) {
	made := time.Now()
	filling := registry.Provisioning{Made: made, Node: "a", Task: "t"}
	failed := filling
	failed.Over = "no room"
	for _, c := range []struct {
		name      string
		made      time.Time
		fillings  map[string]registry.Provisioning
		temporary bool
	}{
		{"being filled", made, map[string]registry.Provisioning{"shop": filling}, true},
		{"filled", made, nil, false},
		{"failed", made, map[string]registry.Provisioning{"shop": failed}, false},
		{"a later VM of that name", made.Add(-time.Hour), map[string]registry.Provisioning{"shop": filling}, false},
	} {
		view := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}}, VMs: []registry.VM{{Name: "shop", Made: made}}}
		view.Provisionings, view.Tasks = c.fillings, []registry.Task{{ID: "t"}}
		marks := SnapshotMarks{View: view, list: []registry.SnapshotMark{{VM: "web", Snapshot: "1", Clone: "shop", CloneMade: c.made}}}
		if deleted, temporary := marks.Of("web", "1"); temporary != c.temporary || deleted == temporary {
			t.Errorf("%s: deleted %v, temporary %v", c.name, deleted, temporary)
		}
	}
}
