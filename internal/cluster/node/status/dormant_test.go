// SPDX-License-Identifier: Apache-2.0

package status

import (
	"fmt"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/recordstest"
)

// While the records stay the same, each pass describes all running VMs and a fixed number of the others, which all get their turn.
// After a change it describes all.
func TestDormantVMsTakeTurns(t *testing.T) {
	const running, rounds = 3, 4
	s, last := recordstest.ManyPairs(running), &judge.View{}
	for i := range rounds * dormantPerPass {
		s.VMs = append(s.VMs, client.VM{Name: fmt.Sprintf("x%03d", i)})
	}
	s.VMs[0].Power = false // its copies have not ended yet
	for _, v := range s.VMs {
		last.VMs = append(last.VMs, client.VMInfo{VM: v})
	}
	var dormant dormantVMs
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
	if s.Revision++; len(dormant.keep(s, last)) > 0 {
		t.Error("descriptions are kept after a change of the records")
	}
}
