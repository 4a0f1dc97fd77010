// SPDX-License-Identifier: Apache-2.0

// Package rescue implements tandem cluster dead, the one command for an emergency, and the advice that leads an operator to it.
//
// Package member and the planner make the decisions about safety. This package forecasts what they will do (forecast.go), ends the
// backups that must not continue (outlived.go), and calls them in order. Each step can be repeated, so running the command again finishes a run that a crash has interrupted.
package rescue

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/hosts"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/member"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// Rescuer joins the parts that an emergency needs.
type Rescuer struct {
	Local   *local.Host
	Records *records.Records
	Member  *member.Member
	Hosts   *hosts.Hosts
	Storage *disks.Storage
	Drives  *disks.Drives
	Table   *processes.Table
	Health  *health.Monitor

	IsLeftBehind func(vm string) bool // see ties.Controller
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
	if answer, err = r.preview(ctx, q); err != nil || q.DryRun {
		return answer, err
	}
	ctx = context.WithoutCancel(ctx) // a lost terminal must not leave the steps half done
	if len(answer.Unconfirmed) == 0 && (answer.Risk == "" || q.AcceptRisk) {
		if err := r.endOutdatedBackups(ctx, answer.VMs); err != nil {
			return answer, err
		}
	}
	if answer.Continued, err = r.Member.ContinueAlone(ctx, client.ContinueRequest{Off: q.Off, AcceptRisk: q.AcceptRisk}); err != nil || len(answer.Unconfirmed) > 0 {
		return answer, err
	}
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

// preview makes all checks and the forecast, and changes nothing.
func (r *Rescuer) preview(ctx context.Context, q client.DeadRequest) (answer client.Rescue, _ error) {
	if r.Records.Settings() == nil {
		_, err := r.Records.Connected()
		return answer, err
	}
	p, err := r.Member.Assess(ctx, q.Off)
	if err != nil {
		return answer, err
	}
	s := r.Records.Last()
	if p.Quorum { // or is about to have one
		if s, err = r.awaitRecords(ctx); err != nil {
			return answer, err
		}
		for _, name := range q.Off {
			if err := hosts.CheckSilent(s, name); err != nil {
				return answer, err
			}
		}
	}
	answer = client.Rescue{Continued: client.Continued{Quorum: p.Quorum, Unconfirmed: p.Unconfirmed}, Risk: p.Risk, VMs: r.forecast(ctx, s, q.Off, p.Quorum)}
	if !slices.ContainsFunc(answer.VMs, func(o client.Forecast) bool { return o.Fate == client.FateStale }) || !q.FromStale {
		return answer, nil
	}
	if answer.Risk == "" {
		answer.Risk = "A VM that starts from a stale copy runs twice if its old server is still on. Check that it is really off"
	}
	if !q.AcceptRisk && !q.DryRun {
		return answer, member.RiskError(answer.Risk)
	}
	return answer, r.Member.CheckSilentOnLAN(q.Off)
}

func (r *Rescuer) awaitRecords(ctx context.Context) (s *registry.Snapshot, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*local.FindTime)
	defer cancel()
	err = r.Records.Retry(ctx, func(_ *etcd.Client, now *registry.Snapshot) error { s = now; return nil })
	return s, err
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
		if needed := slices.ContainsFunc(forecasts, func(o client.Forecast) bool { return o.Host == h.Name && o.Fate != client.FateRuns }); needed && isInMaintenance(h) {
			if err := r.change(ctx, h.Name, client.NodeChange{Evacuation: new(""), Cordoned: new(false)}); err != nil {
				return err
			}
		}
	}
	return nil
}

func isInMaintenance(h client.Node) bool { return h.Evacuation != "" || h.Cordoned || h.Leaving() }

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
		switch now := r.forecastOf(s, v, off, true, false); {
		case now.Fate == client.FateContinues, now.Fate == client.FateStale && s.Claims[v.Name].Reserved, r.isUnreported(s, v):
			return errUndecided
		case now.Fate == client.FateStale:
			o = now
			o.Text = "boots from the copy on " + now.Host + ", which was last written at " + observe.WrittenAt(s.Storage[now.Host].VMs[v.Name].Written) + "; a newer copy is set aside when it returns"
			_, err := r.Drives.StartStale(ctx, v.Name, client.StaleStartRequest{Host: now.Host, AcceptLoss: true})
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
func (r *Rescuer) isUnreported(s *registry.Snapshot, v client.VM) bool {
	self := r.Records.Self()
	return slices.Contains(observe.CurrentHosts(s, v), self) && len(r.Storage.Files(v.Name).Distrusted) > 0
}
