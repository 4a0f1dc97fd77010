// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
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

// The work for one VM does not grow with the number of the others, and a change of the records is seen at once.
func TestPlanOfOneVMIsFlat(t *testing.T) {
	lh, rc := recordstest.Host(t, "a")
	rc.SetVotes(t.Context(), records.Votes{External: true}, nil)
	pl, s := NewPlanner(lh, rc, health.NewMonitor(lh, rc)), recordstest.ManyPairs(300)
	others := func() int {
		var d cluster.Desired
		pl.neighboursIn(s).add(s.VMs[0], &d, &cluster.Observed{Hosts: []cluster.Host{{Name: "a", Memory: 1 << 40}}})
		return len(d.VMs)
	}
	if shared := pl.neighboursIn(s); others() != 0 || pl.neighboursIn(s) != shared {
		t.Errorf("the plan has %d other VMs, or they are observed for each request", others())
	}
	s.VMs[0].Spec.Groups, s.VMs[7].Spec.Groups = []string{"web"}, []string{"web"}
	if s.Revision++; others() != 1 {
		t.Errorf("the plan has %d other VMs, and the group has one", others())
	}
}

// Leaving out the dormant VMs changes neither the actions, nor the hosts, nor the status of the other VMs.
func TestPlanWithoutDormantVMs(t *testing.T) {
	s, now := recordstest.ManyPairs(9), time.Now()
	s.Nodes[0].Evacuation = observe.Evacuate
	for i := range 4 { // the first one still runs
		v := &s.VMs[i]
		v.Power, v.Spec.Groups = false, []string{"web"}
		for host, c := range s.Copies[v.Name] {
			c.Alive, c.End = i == 0, control.EndOff
			s.Copies[v.Name][host] = c
		}
	}
	s.VMs[4].Spec.Groups = []string{"web"}
	lh, rc := recordstest.Host(t, "a")
	rc.SetVotes(t.Context(), records.Votes{External: true}, nil)
	pl := NewPlanner(lh, rc, health.NewMonitor(lh, rc))
	want, _, err := pl.Plan(s, now, nil)
	if err != nil {
		t.Fatal(err)
	}
	want.VMs = slices.Delete(want.VMs, 1, 4)
	got, _, err := pl.PlanWithout(s, now, nil, func(v *registry.VM) bool { return observe.IsDormant(s, v) })
	if err != nil || len(got.Actions) == 0 || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
}
