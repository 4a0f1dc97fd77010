// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"reflect"
	"testing"
	"time"

	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// The plan of one VM equals its part of the whole plan, also where the other VMs decide the outcome.
func TestPlanOfOneVM(t *testing.T) {
	for name, change := range map[string]func(*registry.Snapshot){
		"at rest":        func(*registry.Snapshot) {},
		"a host is down": func(s *registry.Snapshot) { delete(s.Alive, "b") },
		"an evacuation":  func(s *registry.Snapshot) { s.Nodes[0].Evacuation = observe.Evacuate },
		"two primaries of a group meet": func(s *registry.Snapshot) {
			s.VMs[0].Spec.Groups, s.VMs[3].Spec.Groups = []string{"web"}, []string{"web"}
		},
		"another VM overfills a host": func(s *registry.Snapshot) {
			st := s.States["vm0000"]
			st.Memory = 1 << 40
			s.States["vm0000"] = st
		},
		"starts wait for their turn": func(s *registry.Snapshot) {
			s.VMs[0].Power, s.VMs[2].Spec.StartOrder = false, 2
			for _, v := range s.VMs[:3] {
				delete(s.States, v.Name)
				delete(s.Claims, v.Name)
				delete(s.Copies, v.Name)
			}
		},
	} {
		s, now := recordstest.ManyPairs(9), time.Now()
		change(s)
		lh, rc := recordstest.Host(t, "a")
		rc.SetVotes(t.Context(), records.Votes{External: true}, nil)
		pl := NewPlanner(lh, rc, health.NewMonitor(lh, rc))
		d, o, err := pl.Plan(s, now, nil)
		if err != nil {
			t.Fatal(name, err)
		}
		for _, v := range s.VMs {
			got, err := pl.PlanVM(s, judge.SurveyOf(s, now), v, now)
			if want := Split(d, o).Of(v.Name); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: %s has the plan %+v and the error %v, want %+v", name, v.Name, got, err, want)
			}
		}
	}
}
