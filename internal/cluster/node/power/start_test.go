// SPDX-License-Identifier: Apache-2.0

package power

import (
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
)

// shutDownCluster has the VMs db, web and shop, which start in that order or together, and are off.
func shutDownCluster() *registry.Snapshot {
	s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "b"}}, Alive: map[string]registry.Alive{"a": {Boot: "daemon", HostBoot: "1"}},
		Claims: map[string]registry.Claim{}, States: map[string]registry.State{}, Copies: map[string]map[string]registry.Copy{},
		Shutdown: &registry.Shutdown{Boots: map[string]string{"a": "1", "b": "1"}}}
	for name, order := range map[string]int{"db": -1, "web": 2, "shop": 2} {
		s.VMs = append(s.VMs, registry.VM{Name: name, Power: true, Asked: 1, Spec: vmspec.Parse(client.Spec{StartOrder: order})})
		s.Claims[name], s.States[name] = registry.Claim{Epoch: 1, Owner: "p", Node: "a"}, registry.State{Revision: 1}
		s.Copies[name] = map[string]registry.Copy{"a": {Token: "p", End: control.EndOff}}
		s.Shutdown.VMs = append(s.Shutdown.VMs, registry.ShutDownVM{Name: name, Asked: 1})
	}
	return s
}

// settle makes the writes that are due and returns the VMs that they start. It decides again after each single write, as another
// server may.
func settle(s *registry.Snapshot, up bool, now time.Time) (started []string) {
	for {
		switch group, next, due := nextGroup(s, func(string) bool { return up }, now); {
		case !due:
			return started
		case len(group) == 0:
			s.Shutdown = next
		default:
			started = append(started, group[0].Name)
			s.VMs[slices.IndexFunc(s.VMs, func(v registry.VM) bool { return v.Name == group[0].Name })].Asked++
		}
	}
}

// VMs start only after a server has booted, in their order, and each group waits for the one before it.
func TestStartInOrder(t *testing.T) {
	s, now, up := shutDownCluster(), time.Now(), false
	expect := func(when string, want ...string) {
		t.Helper()
		got := settle(s, up, now)
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Fatalf("%s: %v start, want %v", when, got, want)
		}
	}
	expect("on battery")
	s.Alive["b"], s.Shutdown.By = registry.Alive{HostBoot: "2"}, "daemon"
	expect("during the shutdown")
	s.Shutdown.By = "a daemon that has ended"
	expect("after a boot", "db")
	expect("while db boots")
	now = now.Add(GroupTime)
	expect("after db had its time", "shop", "web")
	if expect("in the end"); s.Shutdown != nil {
		t.Errorf("the record is left: %+v", s.Shutdown)
	}
}

// A VM that an operator has stopped or started meanwhile is left alone.
func TestOperatorOverrulesStart(t *testing.T) {
	s := shutDownCluster()
	s.Shutdown.Starting = true
	for i := range s.VMs {
		switch v := &s.VMs[i]; v.Name {
		case "db":
			v.Power = false
		case "web":
			v.Asked++
		}
	}
	if group := settle(s, true, time.Now()); !slices.Equal(group, []string{"shop"}) {
		t.Errorf("these start: %+v", group)
	}
}
