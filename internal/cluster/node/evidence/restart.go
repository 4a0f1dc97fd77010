// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// RestartGuests reboots and starts guests as their settings ask. judge/restart.go argues when that is safe. This function adds that
// only the host with the VM's claim acts, only on a view of the current records, and never during a shutdown of the guest or the cluster.
// Each restart is counted in etcd before it is made.
func (ec *Collector) RestartGuests(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) (failed error) {
	view := ec.health.View.Load()
	if view == nil || view.Revision != s.Revision || s.Shutdown != nil {
		return nil
	}
	survey := judge.SurveyOf(s, now)
	for _, i := range view.VMs {
		if s.Claims[i.Name].Node != ec.records.Self() {
			continue
		}
		if p, changed := survey.GraceOf(&i); changed {
			failed = errors.Join(failed, c.SaveSide(ctx, s, i.VM, &p))
			continue
		}
		r, due := survey.RestartOf(&i)
		if !due || r.Reboot && isShuttingDown(ctx, c, i.VM, now) {
			continue
		}
		if err := c.SaveSide(ctx, s, i.VM, &r.Proof); err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		var err error
		what := "started again"
		if r.Reboot {
			what, err = "rebooted", ec.reset(i.Name)
		} else {
			v := i.VM
			v.Revision++
			v.Asked, v.AskedByCluster, v.Told = v.Revision, v.Revision, now.Unix()
			err = c.SaveVM(ctx, s, v)
		}
		if err != nil {
			ec.records.Complain(ctx, c, i.Name, fmt.Sprintf("the guest could not be %s: %v", what, err))
			continue
		}
		ec.records.Event(ctx, c, i.Name, records.KindRestarted, i.Epoch, "the guest is %s, because %s", what, r.Why)
	}
	return failed
}

// isShuttingDown reports whether a guest may be shutting down. Its services get as long to stop as to start.
func isShuttingDown(ctx context.Context, c *etcd.Client, v registry.VM, now time.Time) bool {
	events, err := c.Events(ctx, v.Name)
	for _, e := range slices.Backward(events) {
		switch e.Cause {
		case records.CauseShutdown:
			return now.Sub(e.Time) < v.Spec.Timers().Start
		case records.CausePowerOn, records.CauseReset:
			return false
		}
	}
	return err != nil
}

func (ec *Collector) reset(vm string) error {
	p, err := ec.table.PrimaryHere(vm)
	if err != nil {
		return err
	}
	return p.Client.Reset()
}
