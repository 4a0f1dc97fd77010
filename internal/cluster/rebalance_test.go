// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"testing"
)

// The primaries spread over the hosts, but never against a rule by which Plan places them.
func TestRebalance(t *testing.T) {
	all := func(change func(*VM)) func(*scene) {
		return func(s *scene) {
			for i := range s.Desired.VMs {
				change(&s.Desired.VMs[i])
			}
		}
	}
	const onlyBackups, both = "[{x a-1 b-2}]", "[{x a-1 b-2} {y a-1 c-3}]"
	for name, c := range map[string]struct {
		change func(*scene)
		want   string
	}{
		"a third host gets one": {func(*scene) {}, both},
		"one VM stays":          {func(s *scene) { s.Desired.VMs, s.Observed.VMs = s.Desired.VMs[:1], s.Observed.VMs[:1] }, "[]"},
		"one move if it does":   {func(s *scene) { s.Hosts, s.Observed.VMs[2].Size.CPUs = s.Hosts[:2], 4 }, "[{z a-1 b-2}]"},
		"a fixed VM counts":     {func(s *scene) { s.Hosts, s.Observed.VMs[2] = s.Hosts[:2], running("z", "b-2", "") }, "[]"},
		"no protection":         {all(func(v *VM) { v.FT = false }), "[]"},
		"a cordon":              {func(s *scene) { s.host("b-2").Cordoned = true }, "[{x a-1 c-3}]"},
		"no memory":             {func(s *scene) { s.host("c-3").Free = gib }, onlyBackups},
		"the backup's domain":   {func(s *scene) { s.host("c-3").Domain = "b" }, onlyBackups},
		"a missing label": {func(s *scene) {
			all(func(v *VM) { v.Labels = []string{"ssd"} })(s)
			s.host("a-1").Labels, s.host("b-2").Labels = []string{"ssd"}, []string{"ssd"}
		}, onlyBackups},
		"anti-affinity": {func(s *scene) {
			s.Desired.VMs, s.Observed.VMs = append(s.Desired.VMs, wanted("w")), append(s.Observed.VMs, running("w", "b-2", ""))
			all(func(v *VM) { v.Groups = []string{"g"} })(s)
			s.Hosts = s.Hosts[:2]
		}, "[]"},
	} {
		s := newScene(hosts("a", "b", "c"), running("x", "a-1", "b-2"), running("y", "a-1", "b-2"), running("z", "a-1", "b-2"))
		c.change(s)
		if got, err := Rebalance(s.Desired, s.Observed); err != nil || fmt.Sprint(got) != c.want {
			t.Errorf("%s: %v, %v, want %s", name, got, err, c.want)
		}
	}
}
