// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"sync/atomic"
	"time"

	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/evidence"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/notifications"
	"tandem/internal/cluster/node/presence"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/registry"
)

// # Why does a controller that hangs end the lease after 30 seconds?
//
// The other machines take a server's report as current for as long as its lease lasts. A slow pass must not end that
// lease, but a server that has stopped looking at its replicas must not keep vouching for them.
//
// # Why does the daemon take no clock as an argument?
//
// Go's testing/synctest replaces the clock of package time, so the tests run the shipped code with no interface in
// between.
//
// # Why does an idle daemon use several percent of a core?
//
// Most of that is the cost of waking up. Its member of etcd uses about half of it, mainly for heartbeats every 50 ms.
// Heartbeats every 100 ms save about a seventh, but then a stall of the leader causes an election sooner, or a lost
// leader is replaced later, and a claim waits for that. A daemon below 1 % would need much rarer heartbeats, and so
// failovers that take seconds. The other half is spread over the checks of members, links, drives and copies. The
// largest of them takes a tenth, and rarer checks would make the status older.

// controllers is all the work that a daemon repeats.
type controllers struct {
	*Node
	rows controller.Table
	ends []func() // are called after the last passes

	polled controller.Signal // the replicas have given their status
	found  controller.Signal // this host's report may have changed
	acted  controller.Signal // the records have what the replicas have said
	judged controller.Signal // there is a new status

	collected atomic.Bool                 // there is evidence to report
	reported  atomic.Pointer[etcd.Client] // the client through which the replicas were reported; until then the records may describe the last boot
	replicas  replicaState
}

// hangTime is how long the pass of a vital controller may take, before the host lets its lease end.
const hangTime = 30 * time.Second

// newControllers returns the table of controllers. Apart from them, only listeners and samplers have goroutines that last as long
// as the daemon.
func (n *Node) newControllers() *controllers {
	const tick, second, rarely = local.Tick, time.Second, 10 * time.Second
	cs := &controllers{Node: n}
	on := func(signals ...*controller.Signal) []*controller.Signal { return signals }
	changed, judged := &n.records.Changed, on(&cs.judged)
	cs.rows = controller.Table{
		{Name: "view", Wakes: on(changed), Every: second, Vital: true, Pass: cs.connected(cs.confirmView)},
		{Name: "times", Wakes: on(changed), Every: second, Pass: cs.connected(presence.NewFollower(n.local, n.records, n.peers).Keep)},
		{Name: "voters", Wakes: on(&n.member.Connected), Every: second, Pass: observing(n.member.CheckVoters)},
		{Name: "peer query", Wakes: on(&n.member.Connected), Every: second, Pass: n.forks.QueryPeers},
		{Name: "room", Every: tick, Pass: observing(n.member.WatchRoom)},
		{Name: "full drive", Every: second, Pass: observing(n.member.TellFull)},
		{Name: "keyring", Wakes: on(changed), Every: second, Pass: n.member.SaveRecords},
		{Name: "guard", Every: second, Pass: cs.connected(n.member.SaveProgress)},
		{Name: "certificates", Wakes: on(changed), Every: 2 * second, Pass: n.member.KeepCertificates},
		{Name: "links", Every: tick, Pass: observing(n.health.NewLinkChecks())},
		{Name: "evidence", Wakes: on(&cs.polled), Every: tick, Vital: true, Pass: observing(cs.collect)},
		{Name: "status", Wakes: on(changed, &cs.acted), Every: local.LoadEvery, Vital: true, Pass: cs.judge},
		{Name: "notifications", Every: 2 * second, Pass: observing(n.notifier.NewPass())},
		{Name: "heartbeats", Every: notifications.HeartbeatPass, Pass: cs.connected(n.notifier.NewHeartbeats())},
		{Name: "monthly reports", Every: time.Minute, Pass: cs.connected(n.notifier.NewReports(n.outages))},
		{Name: "history", Every: second, Pass: cs.ending(n.sampler.NewFeed())},
		{Name: "audit trail", Wakes: on(&n.trail.Noted), Every: rarely, Pass: n.trail.Save},
		{Name: "audit copies", Wakes: on(&n.trail.Saved), Every: time.Minute, Pass: n.trail.Spread},
		{Name: "clock", Wakes: judged, Every: rarely, Pass: cs.viewing(reading(n.outages.CompareClocks))},
		{Name: "flushes", Wakes: judged, Every: rarely, Pass: cs.viewing(n.evidence.ReportFlushTime)},
		{Name: "reboot", Wakes: judged, Every: rarely, Pass: cs.viewing(n.power.EndReboot)},
		{Name: "hardware", Wakes: judged, Every: rarely, Pass: cs.viewing(reading(n.changer.Keep))},
		{Name: "tasks", Wakes: judged, Every: rarely, Pass: cs.viewing(cs.keepTasks)},
	}
	if n.local.Witness {
		return cs
	}
	cs.ends = append(cs.ends, n.ingress.End)
	if n.local.CheckCommand != "" {
		cs.rows = append(cs.rows, controller.Table{{Name: "check command", Every: health.CommandEvery, Pass: observing(n.health.RunCommand)}}...)
	}
	for _, c := range (controller.Table{
		{Name: "lease", Every: second, Pass: cs.connected(cs.renew)},
		{Name: "report", Wakes: on(&cs.found), Every: second, Vital: true, Pass: cs.connected(cs.report)},
		{Name: "replicas", Wakes: on(&n.local.Kicks), Every: tick, Vital: true, Pass: cs.keepReplicas},
		{Name: "entrance", Wakes: on(changed, &n.ingress.Changed), Every: second, Pass: n.ingress.Keep},
		{Name: "tie-breaker", Wakes: on(changed, &n.local.Kicks, &n.ties.Due), Every: second, Pass: n.ties.Keep},
		{Name: "waiting backups", Every: second, Pass: n.forks.WatchBackups},
		{Name: "pulses", Every: evidence.PulseEvery, Pass: observing(n.evidence.SendPulses)},
		{Name: "pulses through switches", Every: 2 * evidence.PulseEvery, Pass: observing(n.evidence.PulseThroughSwitches)},
		{Name: "pulse addresses", Wakes: on(changed, &n.ingress.Changed), Every: 10 * second, Pass: cs.viewing(n.evidence.ReportAddresses)},
		{Name: "fence device", Wakes: judged, Every: rarely, Pass: cs.viewing(reading(n.fences.Rehearse))},
		{Name: "address agents", Wakes: on(changed, &cs.polled, &n.addresses.Due), Every: second, Pass: cs.keepAddresses},
		{Name: "samples", Wakes: on(&cs.polled), Every: rarely, Pass: observing(func(context.Context) { n.sampler.Sample(time.Now()) })},
		{Name: "checks", Every: tick, Pass: cs.ending(n.health.NewChecks())},
		{Name: "outages", Every: judge.CheckEvery, Pass: n.health.NewRecorder()},
		{Name: "availability", Wakes: judged, Every: second, Pass: observing(n.outages.Observe)},
		{Name: "availability journal", Every: second, Pass: n.outages.KeepJournal},
		{Name: "availability record", Wakes: on(&n.outages.Paused), Every: rarely, Pass: cs.viewing(n.outages.Store)},
		{Name: "conditions", Wakes: judged, Every: rarely, Pass: cs.viewing(cs.noteConditions)},
		{Name: "restarts", Wakes: judged, Every: rarely, Pass: cs.viewing(n.evidence.RestartGuests)},
		{Name: "start", Wakes: judged, Every: rarely, Pass: cs.viewing(n.power.StartAfterShutdown)},
		{Name: "boot files", Wakes: judged, Every: rarely, Pass: cs.viewing(cs.keepBootFiles)},
		{Name: "schedules", Wakes: judged, Every: rarely, Pass: cs.viewing(n.scheduler.KeepSnapshots)},
		{Name: "verifications", Wakes: judged, Every: rarely, Pass: cs.viewing(n.verifier.KeepVerifying)},
		{Name: "archives", Wakes: judged, Every: rarely, Pass: cs.viewing(reading(n.shipper.Keep))},
		{Name: "arriving disks", Wakes: on(&cs.polled), Every: second, Pass: n.arrivals.Serve},
		{Name: "held bases", Wakes: judged, Every: rarely, Pass: cs.trying(n.arrivals.KeepHolds)},
		{Name: "successors", Wakes: judged, Every: rarely, Pass: cs.viewing(reading(n.succession.Keep))},
		{Name: "cluster backup", Every: rarely, Pass: cs.viewing(n.rewinder.NewSiteKeeper().Keep)},
		{Name: "restores", Wakes: judged, Every: rarely, Pass: cs.viewing(n.rewinder.KeepVerifying)},
		{Name: "deleted snapshots", Wakes: on(&n.local.Kicks), Every: rarely, Pass: cs.trying(n.catalog.SweepSnapshots)},
		{Name: "snapshot copies", Every: snapshots.ScanEvery, Pass: cs.trying(n.transfer.NewCopier())},
		{Name: "snapshot checksums", Every: snapshots.SealEvery, Pass: cs.trying(n.transfer.SealOld)},
		{Name: "idle data", Every: disks.ScrubEvery, Pass: cs.viewing(n.storage.Scrub)},
		{Name: "evacuation", Every: snapshots.ScanEvery, Pass: cs.trying(n.storage.NewEvacuator())},
	}) {
		c.Pass = cs.onServer(c.Pass)
		cs.rows = append(cs.rows, c)
	}
	return cs
}

func (cs *controllers) run(ctx context.Context) {
	cs.rows.Run(ctx, cs.local.Log)
	for _, end := range cs.ends {
		end()
	}
}

func (cs *controllers) hanging() string { return cs.rows.Hanging(hangTime) }

type (
	pass = func(context.Context) error
	// viewPass gets a clone of the view, through which it may save records.
	viewPass = func(context.Context, *etcd.Client, *registry.Snapshot, time.Time) error
)

// observing adapts a pass that can't fail, because it reports whatever goes wrong as a finding.
func observing(p func(context.Context)) pass {
	return func(ctx context.Context) error { p(ctx); return nil }
}

// ending is observing for a pass whose end function must be called when the daemon stops.
func (cs *controllers) ending(p func(context.Context), end func()) pass {
	cs.ends = append(cs.ends, end)
	return observing(p)
}

func (cs *controllers) isWitness() bool {
	set := cs.records.Settings()
	return cs.local.Witness || set != nil && set.Witness
}

// onServer skips a pass on a machine that has joined as a witness, however its daemon was started.
func (cs *controllers) onServer(p pass) pass {
	return func(ctx context.Context) error {
		if cs.isWitness() {
			return nil
		}
		return p(ctx)
	}
}

// connected skips a pass while this machine is in no cluster.
func (cs *controllers) connected(p func(context.Context, *etcd.Client) error) pass {
	return func(ctx context.Context) error {
		if c := cs.member.Client(); c != nil {
			return p(ctx, c)
		}
		return nil
	}
}

// viewing gives a pass the view of the records. It skips the pass while the view is stale, so that nothing is done or reported on
// old records.
func (cs *controllers) viewing(p viewPass) pass {
	return cs.connected(func(ctx context.Context, c *etcd.Client) error {
		if cs.records.Trouble() != nil || !cs.isWitness() && cs.reported.Load() != c {
			return nil
		}
		s, err := c.View(ctx)
		if err != nil {
			return err
		}
		return p(ctx, c, s.Clone(), time.Now())
	})
}

// reading adapts a pass that only reads the view.
func reading(p func(context.Context, *registry.Snapshot)) viewPass {
	return func(ctx context.Context, _ *etcd.Client, s *registry.Snapshot, _ time.Time) error {
		p(ctx, s)
		return nil
	}
}

// trying adapts a pass that needs current records, but reads them itself.
func (cs *controllers) trying(work pass) pass {
	return cs.viewing(func(ctx context.Context, _ *etcd.Client, _ *registry.Snapshot, _ time.Time) error { return work(ctx) })
}
