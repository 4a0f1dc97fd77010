// SPDX-License-Identifier: Apache-2.0

// Package rescue implements tandem cluster dead, the one command for an emergency.
//
// Package fork makes the decisions about safety, and forecasts their outcome. This package then brings the VMs back. Each step can be
// repeated, so running the command again finishes a run that a crash has interrupted.
//
// # Why does cluster dead --yes not boot from stale disks?
//
// Scripts have used it to let waiting copies continue, and to wait for the other server otherwise. Only the question on
// a terminal, or --from-stale, accepts that loss.
package rescue

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/node/advice"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/forkcontroller"
	"tandem/internal/cluster/node/hosts"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// Rescuer joins the parts that an emergency needs.
type Rescuer struct {
	advice.Advisor
	Forks   *forkcontroller.Controller
	Hosts   *hosts.Hosts
	Storage *disks.Storage
	Drives  *disks.Drives
}

const (
	// maxOff limits the machines in one request. It is more than etcd can have members.
	maxOff = 16
	// stepTime bounds each step after the quorum is back.
	stepTime = 30 * time.Second
)

// Dead lets the VMs continue without some machines, or says what that would do.
func (r *Rescuer) Dead(ctx context.Context, q client.DeadRequest) (answer client.Rescue, err error) {
	if len(q.Off) == 0 || len(q.Off) > maxOff {
		return answer, api.Refuse("off: name 1 to %d machines that are off", maxOff)
	}
	if r.Records.Settings() == nil {
		_, err := r.Records.Connected()
		return answer, err
	}
	v, err := r.Forks.Confirm(ctx, client.ContinueRequest{Off: q.Off, AcceptRisk: q.AcceptRisk}, q.DryRun, func(s fork.Sight, v fork.Verdict) (err error) {
		answer = client.Rescue{Continued: client.Continued{Quorum: v.Quorum, Unconfirmed: v.Unconfirmed}, VMs: v.VMs}
		answer.Risk, err = check(s, v, q)
		return err
	})
	if err != nil || q.DryRun || len(v.Unconfirmed) > 0 {
		return answer, err
	}
	ctx, answer.Continued = context.WithoutCancel(ctx), r.Forks.Outcome(v) // a lost terminal must not leave the steps half done
	if answer.Quorum {
		if err := r.markDead(ctx, q); err != nil {
			return answer, err
		}
	}
	if c, err := r.Records.Connected(); err == nil {
		r.Records.Event(ctx, c, "", "asked", 0, "an operator has confirmed that these machines are off: %s", strings.Join(q.Off, ", "))
	}
	if err := r.endMaintenance(ctx, answer.VMs); err != nil {
		return answer, err
	}
	for at, o := range answer.VMs {
		if mayBootStale(q, o.VM) && (o.Fate == client.FateStale || o.Fate == client.FateContinues && q.AcceptRisk) {
			answer.Stale = slices.DeleteFunc(answer.Stale, func(c client.StaleCopy) bool { return c.VM == o.VM })
			answer.VMs[at] = r.start(ctx, o, q.Off)
		}
	}
	return answer, nil
}

func mayBootStale(q client.DeadRequest, vm string) bool {
	return q.FromStale && (len(q.StaleVMs) == 0 || slices.Contains(q.StaleVMs, vm))
}

// check adds the checks for the steps after the confirmation, and returns the risk of all steps.
func check(s fork.Sight, v fork.Verdict, q client.DeadRequest) (risk string, _ error) {
	for _, name := range q.Off {
		if err := hosts.CheckSilent(s.Records, name); v.Quorum && err != nil {
			return "", err
		}
	}
	if !slices.ContainsFunc(v.VMs, func(o client.Forecast) bool { return o.Fate == client.FateStale }) || !q.FromStale {
		return v.Risk, nil
	}
	risk = cmp.Or(v.Risk, "A VM that starts from a stale copy runs twice if its old server is still on. Check that it is really off")
	if !q.AcceptRisk && !q.DryRun {
		return risk, fork.RiskError(risk)
	}
	return risk, s.CheckSilentOnLAN(q.Off)
}

// StartStale starts a VM from a host's stale copies, or says what that would lose.
func (r *Rescuer) StartStale(ctx context.Context, vm string, q client.StaleStartRequest) (client.StaleStart, error) {
	defer r.Forks.Member.DumpNow() // otherwise the fork would be lost together with the log for some seconds
	return r.Drives.StartStale(ctx, vm, q, r.Forks.BranchOff)
}

// change changes a host's record, and retries while that conflicts with the daemons' own writes.
func (r *Rescuer) change(ctx context.Context, host string, q client.NodeChange) error {
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	return r.Records.Retry(ctx, func(*etcd.Client, *registry.Snapshot) error {
		_, err := r.Hosts.Change(ctx, host, q)
		return err
	})
}

func (r *Rescuer) markDead(ctx context.Context, q client.DeadRequest) error {
	for _, name := range q.Off {
		if err := r.change(ctx, name, client.NodeChange{Dead: new(true), AcceptRisk: q.AcceptRisk}); err != nil {
			return err
		}
	}
	return nil
}

// endMaintenance ends the maintenance of each server that the forecasts need for a VM.
func (r *Rescuer) endMaintenance(ctx context.Context, forecasts []client.Forecast) error {
	for _, h := range r.Records.Last().Nodes {
		if needed := slices.ContainsFunc(forecasts, func(o client.Forecast) bool { return o.Host == h.Name && o.Fate != client.FateRuns }); needed && fork.IsInMaintenance(h) {
			if err := r.change(ctx, h.Name, client.NodeChange{Evacuation: new(""), Cordoned: new(false)}); err != nil {
				return err
			}
		}
	}
	return nil
}

var errUndecided = errors.New("the cluster has not decided yet: run the command again")

// start waits until it is clear whether a VM continues by itself, and starts it from a stale copy if it does not.
func (r *Rescuer) start(ctx context.Context, o client.Forecast, off []string) client.Forecast {
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	err := r.Records.Retry(ctx, func(_ *etcd.Client, s *registry.Snapshot) error {
		v, exists := s.VM(o.VM)
		if !exists {
			return api.NotFound("VM", o.VM)
		}
		switch now := r.SightOf(s).Forecast(v, off, nil); {
		case now.Fate == client.FateContinues, now.Fate == client.FateStale && s.Claims[v.Name].Reserved, r.isUnreported(s, v):
			return errUndecided
		case now.Fate == client.FateStale:
			o = now
			o.Text = "boots from the copy on " + now.Host + ", which was last written at " + observe.WrittenAt(s.Storage[now.Host].VMs[v.Name].Written) + "; a newer copy is set aside when it returns"
			_, err := r.StartStale(ctx, v.Name, client.StaleStartRequest{Host: now.Host, AcceptLoss: true})
			if failure := new(client.Failure); errors.As(err, failure) && failure.Code != http.StatusNotFound {
				return errors.New(err.Error()) // drop the error's type so that Retry continues: the records may still list a copy that has ended
			}
			return err
		case now.Fate != client.FateRuns && now.Fate != "":
			o = now
		}
		return nil
	})
	if err != nil {
		o.Fate, o.Text = client.FateWaits, "could not be started: "+err.Error()
	}
	return o
}

// isUnreported reports whether the records still call this host's disks current, although this host has marked them as possibly
// stale.
func (r *Rescuer) isUnreported(s *registry.Snapshot, v registry.VM) bool {
	self := r.Records.Self()
	return slices.Contains(observe.CurrentHosts(s, v), self) && len(r.Storage.Files(v.Name).Distrusted) > 0
}
