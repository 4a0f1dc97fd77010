// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// A VM on KVM boots with what its hosts share, and while it runs needs a host that has all that its guest has seen.
func TestCPUModelOfCluster(t *testing.T) {
	const newer, older = "GenuineIntel/806f8/46/2000000/1000001", "GenuineIntel/306f2/46/2000000/1"
	vm := registry.VM{Name: "db", Spec: vmspec.Parse(client.Spec{Engine: vmspec.EngineKVM})}
	s := &registry.Snapshot{
		Nodes:  []client.Node{{Name: "new"}, {Name: "old"}, {Name: "none"}},
		Alive:  map[string]registry.Alive{"new": {CPUModel: newer}, "old": {CPUModel: older}, "none": {}},
		States: map[string]registry.State{"db": {CPUModel: newer}},
	}
	if got := CPUModelFor(s, vm, "new"); got != older {
		t.Errorf("it boots with %s, want %s", got, older)
	}
	for state, want := range map[cluster.CopyState][]string{cluster.Protected: {"new"}, cluster.PoweredOff: {"new", "old"}} {
		hosts, wanted, fit := []cluster.Host{{Name: "new", Features: []cluster.Feature{{Kind: cluster.KVM}}}, {Name: "old", Features: []cluster.Feature{{Kind: cluster.KVM}}}, {Name: "none"}}, DesiredOf(vm), []string{}
		NeedCPUModel(s, vm, cluster.Instance{Primary: cluster.Copy{State: state}}, &wanted, hosts)
		for _, h := range hosts {
			if !slices.ContainsFunc(wanted.Needs, func(f cluster.Feature) bool { return !slices.Contains(h.Features, f) }) {
				fit = append(fit, h.Name)
			}
		}
		if !slices.Equal(fit, want) {
			t.Errorf("in the state %v it fits on %v, want %v", state, fit, want)
		}
	}
	if why := WhyNoHost(s, vm); !strings.Contains(why, "old lacks tsc_deadline_timer") || !strings.Contains(why, "none has no KVM") {
		t.Errorf("the reason is %q", why)
	}
}
