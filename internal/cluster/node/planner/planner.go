// SPDX-License-Identifier: Apache-2.0

// Package planner asks package cluster what there is to do, now or after a change that an operator considers.
package planner

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// Planner gives the records to package cluster, and follows the moves that operators ask for.
type Planner struct {
	local   *local.Host
	records *records.Records
	health  *health.Monitor

	neighbours atomic.Pointer[neighbours] // of the last request about one VM

	mu   sync.Mutex
	seen map[string]observe.HostSeen
}

// NewPlanner connects a Planner to the parts that it uses.
func NewPlanner(lh *local.Host, rc *records.Records, hm *health.Monitor) *Planner {
	return &Planner{local: lh, records: rc, health: hm, seen: map[string]observe.HostSeen{}}
}

// NoteHosts notes which hosts are up, and since when.
func (pl *Planner) NoteHosts(s *registry.Snapshot, now time.Time) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	maps.DeleteFunc(pl.seen, func(host string, _ observe.HostSeen) bool { _, member := s.Node(host); return !member })
	for _, h := range s.Nodes {
		_, up := s.Alive[h.Name]
		if was, known := pl.seen[h.Name]; !known || was.Up != up {
			pl.seen[h.Name] = observe.HostSeen{Up: up, Since: now}
			if known {
				pl.local.Log.Info("a host's state changed", "host", h.Name, "heard", up)
			}
		}
	}
}

// Plan returns the actions that are due, and the status of each VM. inProgress has the actions under way on this host, by VM.
func (pl *Planner) Plan(s *registry.Snapshot, now time.Time, inProgress map[string]observe.Doing) (cluster.Decision, cluster.Observed, error) {
	desired, observed := pl.observe(s, now, inProgress)
	d, err := cluster.Plan(desired, observed)
	return d, observed, err
}

// PlanWithout is Plan without some VMs, which must be dormant. That changes nothing for the hosts and for the other VMs.
func (pl *Planner) PlanWithout(s *registry.Snapshot, now time.Time, inProgress map[string]observe.Doing, skip func(*registry.VM) bool) (cluster.Decision, cluster.Observed, error) {
	desired, observed := pl.observeSome(s, without(s.VMs, skip), judge.SurveyOf(s, now), now, inProgress)
	d, err := cluster.Plan(desired, observed)
	return d, observed, err
}

func without(all []registry.VM, skip func(*registry.VM) bool) (rest []registry.VM) {
	for at := range all {
		if !skip(&all[at]) {
			rest = append(rest, all[at])
		}
	}
	return rest
}

// observe converts the records to the planner's input.
func (pl *Planner) observe(s *registry.Snapshot, now time.Time, inProgress map[string]observe.Doing) (cluster.Desired, cluster.Observed) {
	return pl.observeSome(s, s.VMs, judge.SurveyOf(s, now), now, inProgress)
}

// observeSome is observe for the hosts and some of the VMs.
func (pl *Planner) observeSome(s *registry.Snapshot, vms []registry.VM, survey judge.Survey, now time.Time, inProgress map[string]observe.Doing) (d cluster.Desired, o cluster.Observed) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	votes := pl.records.Votes()
	d.Policy, o.Now = cluster.DefaultPolicy(), observe.Ticks(now)
	for _, h := range s.Nodes {
		if !h.Witness {
			o.Hosts = append(o.Hosts, observe.HostOf(s, h, pl.seen[h.Name]))
		}
	}
	d.VMs, o.VMs = make([]cluster.VM, 0, len(vms)), make([]cluster.Instance, 0, len(vms))
	for _, v := range vms {
		vm := observe.DesiredOf(v)
		vm.Host = judge.StartHost(s, v)
		if _, host := s.Resume(v); host != "" {
			vm.Host = host
		}
		in := observe.InstanceOf(s, v)
		vm.Order, in.Started = v.Spec.StartOrder, cluster.Tick(s.States[v.Name].StartedAt)
		vm.AtOnce = v.Asked > s.States[v.Name].Revision && v.Asked != v.AskedByCluster
		in.Answers = pl.guestIsUp(v.Name, uint64(in.Epoch))
		observe.ObserveDisks(s, v, &vm, &in)
		observe.NeedCPUModel(s, v, in, &vm, o.Hosts)
		survey.ObserveFitness(v, &in)
		judge.ObserveCopies(s.Copies[v.Name], &in)
		d.VMs = append(d.VMs, vm)
		in.Arbiter, in.Reserved = votes.Enough(), s.Claims[v.Name].Reserved
		if s.IsPair() {
			in.Endangered = !in.Reserved // package judge reports what two servers can't survive even with a reservation
		} else {
			in.Endangered = in.Reserved || votes.Endangered(in)
		}
		in.Fence = in.Fence && votes.Fences(in)
		ended := in.Primary.State == cluster.Dead || in.Primary.State == cluster.PoweredOff
		if doing, busy := inProgress[v.Name]; busy && doing.Until.After(now) && !ended {
			in.Doing = doing.Kind
		}
		hasPast := in.Epoch > 0 || in.Primary.State != cluster.NoCopy || in.Failures > 0
		if hasPast || in.Replicated || len(in.Unfit) > 0 {
			o.VMs = append(o.VMs, in)
		}
	}
	avoidLackingHosts(s, d.VMs, o.Hosts)
	return d, o
}

// avoidLackingHosts keeps new copies away from hosts that can't run them, by a feature that only the
// other hosts have.
func avoidLackingHosts(s *registry.Snapshot, vms []cluster.VM, hosts []cluster.Host) {
	for i, vm := range vms {
		lacks := func(h cluster.Host) bool { return s.Alive[h.Name].Lacks[vm.Name] != "" }
		if !slices.ContainsFunc(hosts, lacks) {
			continue
		}
		feature := cluster.Feature{Kind: cluster.CanRun, Name: vm.Name}
		vms[i].Needs = append(vm.Needs, feature)
		for j, h := range hosts {
			if !lacks(h) {
				hosts[j].Features = append(h.Features, feature)
			}
		}
	}
}

// PlanNew plans as if a VM that is not in the records yet were to start.
func (pl *Planner) PlanNew(trial *registry.Snapshot, v registry.VM) (cluster.Decision, cluster.Observed, error) {
	desired, observed := pl.observe(trial, time.Now(), nil)
	for i := range desired.VMs {
		desired.VMs[i].Order = 0 // the question is where it starts, and not when
	}
	if len(v.Spec.ReplicatedDisks()) > 0 { // they can be made on any host that has the space
		observed.VMs = slices.DeleteFunc(observed.VMs, func(in cluster.Instance) bool { return in.VM == v.Name })
		i := slices.IndexFunc(desired.VMs, func(d cluster.VM) bool { return d.Name == v.Name })
		desired.VMs[i].Space = 1
		if pins := v.Spec.Pins; pins != nil && v.Spec.Disks[0].IsReplicated() {
			desired.VMs[i].Space += observe.Bounded(pins.DiskUsed)
		}
	}
	d, err := cluster.Plan(desired, observed)
	return d, observed, err
}

// guestIsUp reports whether a VM's guest has answered in an epoch.
func (pl *Planner) guestIsUp(vm string, epoch uint64) bool {
	i, _ := pl.health.VM(vm)
	return i.Epoch == epoch && pl.health.GuestIsUp(vm)
}
