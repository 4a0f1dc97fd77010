// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"tandem/internal/cluster"
)

// VMPlan is what a plan says about one VM.
type VMPlan struct {
	Status   cluster.Status
	To       string            // the host on which the VM's action puts a copy; empty if it has no such action
	Instance *cluster.Instance // nil if nothing has been observed of the VM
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
