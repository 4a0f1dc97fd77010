// SPDX-License-Identifier: Apache-2.0

package status

import (
	"fmt"
	"testing"

	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
)

// While the records stay the same, each pass describes all running VMs and a fixed number of the others, which all get their turn.
// It also describes a VM whose record has changed, and all VMs after a change of any other record.
func TestDormantVMsTakeTurns(t *testing.T) {
	const running, rounds = 3, 4
	s, last := recordstest.ManyPairs(running), &judge.View{}
	s.Mods = map[string]int64{}
	for i := range rounds * dormantPerPass {
		s.VMs = append(s.VMs, registry.VM{Name: fmt.Sprintf("x%03d", i)})
	}
	s.VMs[0].Power = false // its copies have not ended yet
	for _, v := range s.VMs {
		last.VMs = append(last.VMs, registry.VMInfo{VM: v})
	}
	dormant := dormantVMs{seen: s}
	described := map[string]int{}
	for range rounds {
		kept := dormant.keep(s, last)
		for _, v := range s.VMs {
			if kept[v.Name] == nil {
				described[v.Name]++
			} else if kept[v.Name].Name != v.Name {
				t.Fatalf("%s gets the description of %s", v.Name, kept[v.Name].Name)
			}
		}
	}
	for at, v := range s.VMs {
		if want := map[bool]int{true: rounds, false: 1}[at < running]; described[v.Name] != want {
			t.Errorf("%s was described %d times, want %d", v.Name, described[v.Name], want)
		}
	}
	keptAfter := func(key string) map[string]*registry.VMInfo {
		last.Revision, s = s.Revision, s.Clone()
		s.Revision++
		s.Mods["/tandem/"+key] = s.Revision
		return dormant.keep(s, last)
	}
	if kept := keptAfter("templates/x100"); kept["x100"] != nil || kept["x101"] == nil {
		t.Error("after a change of one VM, its description is kept, or that of another VM is not")
	}
	if len(keptAfter("storage/a")) > 0 {
		t.Error("descriptions are kept after a change of a host's record")
	}
}
