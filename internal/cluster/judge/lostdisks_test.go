// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// A VM that is off gets a warning when its disks have left the cluster, and only a note while their server may come back.
func TestLostDisks(t *testing.T) {
	made := time.Unix(1000, 0)
	v := registry.VM{Name: "db", Made: made, Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{"replicated:3f9c0a51d2e7"}})}
	for name, c := range map[string]struct {
		nodes   []client.Node
		storage map[string]registry.Storage
		want    string
	}{
		"its server is down":            {nodes: []client.Node{{Name: "a"}}, want: "disks-away"},
		"a later one has not reported":  {nodes: []client.Node{{Name: "a", Joined: made.Add(time.Hour)}}, want: "disks-away"},
		"its server was removed":        {nodes: []client.Node{{Name: "b"}}, want: "disks-lost"},
		"an empty server took its name": {nodes: []client.Node{{Name: "a", Joined: made.Add(time.Hour)}}, storage: map[string]registry.Storage{"a": {}}, want: "disks-lost"},
	} {
		s := &registry.Snapshot{Nodes: c.nodes, Storage: c.storage, Claims: map[string]registry.Claim{"db": {Epoch: 1, Node: "a"}}}
		f := FactsOf(s, v, nil)
		if got := idsOf(dataRules(&registry.VMInfo{VM: v, Epoch: 1}, f)); got != c.want || strings.Contains(f.away, "bring that host back") != (c.want == "disks-away") {
			t.Errorf("%s: %q: %s", name, got, f.away)
		}
	}
}
