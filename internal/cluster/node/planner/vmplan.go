// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/registry"
)

// VMPlan is what a plan says about one VM.
type VMPlan struct {
	Status   cluster.Status
	To       string            // the host on which the VM's action puts a copy; empty if it has no such action
	Instance *cluster.Instance // nil if nothing has been observed of the VM
}

// PlanVM returns what Plan would say about one VM. It plans the whole cluster only if that VM needs an action.
// The survey must be of the same records and the same time.
func (pl *Planner) PlanVM(s *registry.Snapshot, survey judge.Survey, v registry.VM, now time.Time) (VMPlan, error) {
	desired, observed := pl.observeSome(s, []registry.VM{v}, survey, now, nil)
	var plan VMPlan
	if len(observed.VMs) > 0 {
		plan.Instance = new(observed.VMs[0])
	}
	pl.neighboursIn(s).add(v, &desired, &observed)
	if status, atRest := cluster.StatusAtRest(desired, observed, v.Name); atRest {
		plan.Status = status
		return plan, nil
	}
	d, o, err := pl.Plan(s, now, nil)
	return Split(d, o).Of(v.Name), err
}

// Plans has the parts of one plan, by VM.
type Plans map[string]*VMPlan

// Split divides a plan among its VMs.
func Split(d cluster.Decision, o cluster.Observed) Plans {
	plans := make(Plans, len(d.VMs))
	for _, st := range d.VMs {
		plans[st.VM] = &VMPlan{Status: st}
	}
	for _, a := range d.Actions {
		plans[a.VM].To = a.To
	}
	for at := range o.VMs {
		plans[o.VMs[at].VM].Instance = &o.VMs[at]
	}
	return plans
}

// Of returns the plan of a VM. A VM that the plan lacks is not running.
func (plans Plans) Of(vm string) VMPlan {
	if p := plans[vm]; p != nil {
		return *p
	}
	return VMPlan{Status: cluster.Status{Word: cluster.NotRunning}}
}
