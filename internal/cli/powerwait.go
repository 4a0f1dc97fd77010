// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/node/power"
)

// startTime is the limit for a VM that makes progress.
const startTime = 10 * time.Minute

// awaitOff waits until a VM that was stopped no longer runs.
func awaitOff(ctx context.Context, daemon *client.Client, vm string) error {
	ctx, cancel := context.WithTimeout(ctx, stuckTime)
	defer cancel()
	for why := "the daemon has not answered"; ; time.Sleep(pollEvery) {
		switch v, err := daemon.VM(ctx, vm); {
		case err == nil && v.Off(), client.Missing(err):
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("%s may still be running: %s. The order is stored, and tandem status shows what delays it; --no-wait does not wait for it", vm, why)
		case err != nil:
			why = err.Error()
		case v.Primary != nil:
			why = v.Primary.Node + " has not confirmed that it is off"
		}
	}
}

// awaitRunning waits until a VM that was started runs, or has run and powered itself off. epoch is the VM's epoch before the start.
func awaitRunning(ctx context.Context, w io.Writer, daemon *client.Client, vm string, epoch uint64) error {
	return awaitAllRunning(ctx, w, daemon, []client.VMInfo{{VM: client.VM{Name: vm}, Epoch: epoch}})
}

// awaitAllRunning is awaitRunning for VMs that start in their order. They are given as they were before the start.
func awaitAllRunning(ctx context.Context, w io.Writer, daemon *client.Client, vms []client.VMInfo) error {
	slices.SortStableFunc(vms, func(a, b client.VMInfo) int { return cmp.Compare(a.Spec.StartOrder, b.Spec.StartOrder) })
	for _, v := range vms {
		isLater := v.Spec.StartOrder > vms[0].Spec.StartOrder
		o := order{goal: v.Name + " to start", stuckAfter: stuckTime, look: func(ctx context.Context) (orderState, error) { return lookAtStart(ctx, daemon, v, isLater) }}
		if isLater {
			o.stuckAfter += power.GroupTime
		}
		starting, cancel := context.WithTimeout(ctx, startTime)
		err := o.await(starting, w)
		if cancel(); err != nil {
			return err
		}
	}
	return nil
}

func lookAtStart(ctx context.Context, daemon *client.Client, before client.VMInfo, isLater bool) (orderState, error) {
	v, err := daemon.VM(ctx, before.Name)
	if err == nil && hasStarted(v, before.Epoch) {
		return orderState{done: isUp(ctx, daemon, v.Primary.Node), why: "its host " + v.Primary.Node + " does not answer."}, nil
	}
	if err == nil && isLater && v.Power && v.Off() && v.Asked == before.Asked {
		return orderState{why: fmt.Sprintf("the guests with an earlier start order have %v to answer first.", power.GroupTime)}, nil
	}
	return orderState{underWay: v.Conditions.Has(condition.CopyStarting) && v.Failures == 0, why: whyNotRunning(v)}, err
}

func hasStarted(v client.VMInfo, epoch uint64) bool {
	return v.Power && v.Primary != nil && (v.Primary.State == cluster.Running.String() || v.Primary.State == client.CopyPoweredOff && v.Epoch > epoch)
}

// isUp reports whether a host is heard. The last report of a silent host proves nothing about its copies.
func isUp(ctx context.Context, daemon *client.Client, host string) bool {
	hosts, _ := daemon.Nodes(ctx) // the caller asks again
	return slices.ContainsFunc(hosts, func(h client.NodeInfo) bool { return h.Name == host && h.State == "up" })
}

// whyNotRunning returns whole sentences.
func whyNotRunning(v client.VMInfo) string {
	for _, c := range v.Conditions {
		if c.Kind == condition.NotRunning || c.Kind == condition.Replaced {
			return cmp.Or(c.Evidence, c.Summary) + ". " + c.Remedy
		}
	}
	return cmp.Or(v.Detail, v.Status) + "."
}
