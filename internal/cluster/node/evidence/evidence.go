// SPDX-License-Identifier: Apache-2.0

// Package evidence makes the tests that package probe asks for on the real network (ask.go), publishes the findings, and
// stores what they prove (proofs.go). It also repairs this host's taps (repair.go) and restarts its guests (restart.go).
package evidence

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
)

const (
	// publishEvery is how often findings that have not changed are published with their new times.
	publishEvery = 10 * time.Second
	// reflectTime is how long other copies may need to notice that this machine answers their test frames again.
	reflectTime = 5 * time.Second
)

// Collector gathers this host's evidence. Only one goroutine calls Collect.
type Collector struct {
	local   *local.Host
	records *records.Records
	health  *health.Monitor
	table   *processes.Table

	lan    system.LAN
	opened atomic.Pointer[time.Time]

	everPulsed    atomic.Bool
	partnerPulsed atomic.Bool // since the last SendPulses
	pulseDue      time.Time   // only SendPulses uses it

	// Only Collect and ReportFlushTime use these.
	lastEvents map[string]repairEvent // by VM
	published  map[string]registry.Evidence
	at         time.Time // when published was collected
	repaired   time.Time
	called     time.Time
	flushes    flushMeter

	mu     sync.Mutex
	prober *probe.Prober
}

// NewCollector connects a Collector to the parts that it uses.
func NewCollector(lh *local.Host, rc *records.Records, hm *health.Monitor, table *processes.Table) *Collector {
	return &Collector{local: lh, records: rc, health: hm, table: table, lan: cmp.Or[system.LAN](lh.GuestLAN, &realLAN{table: table}),
		lastEvents: map[string]repairEvent{}, prober: probe.New(lh.LAN.Timeout)}
}

// Reflect sends the test frames of other machines back, from the moment this one is in a cluster until ctx ends.
func (ec *Collector) Reflect(ctx context.Context) {
	for ec.records.Self() == "" {
		if !async.Sleep(ctx, local.Tick) {
			return
		}
	}
	serve, err := ec.lan.Open(ec.records.Self(), ec.overhear, ec.pulsed)
	if err != nil {
		ec.local.Log.Info("this machine answers no test frames, and checks guests only at their --service-port: that needs CAP_NET_RAW", "err", err)
		return
	}
	ec.opened.Store(new(time.Now()))
	serve(ctx)
}

// Collect starts the tests that are due and hands the findings to the health monitor. It reports whether a finding has changed.
func (ec *Collector) Collect(ctx context.Context, now time.Time) (changed bool) {
	replicas := ec.table.Replicas()
	var copies []probe.Copy
	for _, p := range replicas {
		copies = append(copies, probe.Copy{VM: p.VM, Token: p.Token, Primary: p.Status.Role == observe.RolePrimary, Status: &p.Status, Heard: p.Heard})
	}
	ec.mu.Lock()
	all, questions := ec.prober.Step(ec.records.Self(), ec.records.Last(), copies, now)
	served := ec.servedElsewhere(now)
	ec.notePrimaries(replicas)
	ec.mu.Unlock()
	for _, q := range questions {
		ec.local.Go(func() {
			outcome := ec.ask(ctx, q)
			ec.mu.Lock()
			defer ec.mu.Unlock()
			ec.prober.Note(q, outcome, time.Now())
		})
	}
	ec.repair(ctx, replicas, now)
	changed = !probe.Same(all, ec.published)
	if changed || !now.Truncate(publishEvery).Equal(ec.at.Truncate(publishEvery)) {
		ec.published, ec.at = all, now
	}
	opened := ec.opened.Load()
	ec.health.SetEvidence(health.Own{Evidence: ec.published, At: ec.at, Reflects: opened != nil && now.Sub(*opened) >= reflectTime,
		Heard: slices.Concat(probe.HeardBy(copies, now), ec.callServers(now)), Served: served})
	return changed
}

// ask decrypts the secret of a question, and asks the question.
func (ec *Collector) ask(ctx context.Context, q probe.Question) probe.Outcome {
	if q.Test == client.TestWitness {
		return ec.askWitness(q)
	}
	if _, routed := q.Card.Route(); routed && q.Test == client.TestNeighbour {
		return ec.askUplink(q)
	}
	var err error
	if q.Secret, err = ec.local.OpenSecret(q.Secret); err != nil {
		return probe.Outcome{Impossible: true, Detail: err.Error()}
	}
	return ec.lan.Ask(ctx, q)
}

// Service returns this host's tests that show whether a VM's guest serves.
func (ec *Collector) Service(vm string) []probe.ServiceTest {
	ec.mu.Lock()
	defer ec.mu.Unlock()
	return ec.prober.Service(vm)
}

func (ec *Collector) overhear(a probe.ARP) {
	ec.mu.Lock()
	defer ec.mu.Unlock()
	ec.prober.Overhear(a, time.Now())
}
