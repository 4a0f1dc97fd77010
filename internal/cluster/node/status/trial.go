// SPDX-License-Identifier: Apache-2.0

package status

import (
	"context"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/planner"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// CheckTestFailover refuses to kill the primary of a VM that is not protected. It waits a moment for a VM that is about to be protected.
// That includes a missing voter: each host asks the voters at its own times, so another host may have reported its return already.
func (rp *Reporter) CheckTestFailover(ctx context.Context, s *registry.Snapshot, vm string) (epoch uint64, err error) {
	end := time.Now().Add(local.FindTime)
	for {
		d, o, err := rp.planner.Plan(s, time.Now(), nil)
		if err != nil {
			return 0, err
		}
		v, _ := s.VM(vm)
		i := rp.info(s, judge.SurveyOf(s, time.Now()), v, planner.Split(d, o).Of(v.Name))
		if i.Paired {
			return i.Epoch, nil
		}
		mayPass := i.Status == cluster.IsStarting.String() || i.Conditions.Has(condition.NoArbiter)
		if !mayPass || time.Now().After(end) || ctx.Err() != nil {
			return 0, api.Refuse("%s is %s: a failover can be tested only while the VM is protected", vm, client.Joined(i.Status, i.Detail))
		}
		rp.records.AwaitChange(ctx, s)
		if _, s, err = rp.records.Load(ctx); err != nil {
			return 0, err
		}
	}
}

// placeNew chooses the host for the first copy of a new VM's replicated disks: the host on which the
// VM would start.
func (rp *Reporter) placeNew(s *registry.Snapshot, v registry.VM) (string, error) {
	i, err := rp.TryVM(s, v)
	switch {
	case err != nil:
		return "", err
	case i.Primary != nil:
		return i.Primary.Node, nil
	}
	return "", api.Refuse("no host can take the replicated disks of %s now (%s): see tandem nodes", v.Name, i.Detail)
}

// TryVM describes what would happen if a new VM were started now.
func (rp *Reporter) TryVM(s *registry.Snapshot, v registry.VM) (registry.VMInfo, error) {
	if err := observe.CheckFree(s, v.Name); err != nil {
		return registry.VMInfo{}, err
	}
	v.Power = true
	trial := *s
	trial.VMs = append(slices.Clone(s.VMs), v)
	d, o, err := rp.planner.PlanNew(&trial, v)
	if err != nil {
		return registry.VMInfo{}, err
	}
	i := rp.info(&trial, judge.SurveyOf(&trial, time.Now()), v, planner.Split(d, o).Of(v.Name))
	for _, a := range d.Actions {
		if a.VM == v.Name {
			i.Primary = &client.CopyInfo{Node: a.To, State: cluster.Starting.String()}
		}
	}
	return i, nil
}

// PlaceDisks chooses the host for a new VM's replicated disks. If the VM starts later, and no host could
// run it now, that host needs only the space for them.
func (rp *Reporter) PlaceDisks(s *registry.Snapshot, v registry.VM, later bool) (string, error) {
	host, err := rp.placeNew(s, v)
	if err == nil || !later {
		return host, err
	}
	v.Spec.CPUs, v.Spec.Memory = 1, 1<<20
	v.Spec.Cards = nil
	return rp.placeNew(s, v)
}
