// SPDX-License-Identifier: Apache-2.0

package main

// ofDaemons are bugs in the interaction of two features of the daemon.
var ofDaemons = []mutant{
	{"daemon: unconfirmed disks stay stale when all servers are back", "internal/cluster/node/disks/fork.go",
		`if s.IsProvenCurrent(`, `if false && s.IsProvenCurrent(`, "./test/truth", "TestFeaturesMeet/last-server", ""},
	{"daemon: a server that is cut off reports its guest as served", "internal/cluster/availability/sighting.go",
		`case !current:`, `case false && !current:`, "./test/truth", "TestFeaturesMeet/cut-off", ""},
	{"daemon: a command check hides a dead network", "internal/cluster/node/report/track.go",
		`overLAN || !t.Inside`, `true`, "./test/truth", "TestFeaturesMeet/dead-network", ""},
	{"daemon: a link that is held down is no hindrance", "internal/cluster/judge/inside.go",
		`if card.Down {`, `if false && card.Down {`, "./test/truth", "TestFeaturesMeet/link-down", ""},
	{"daemon: the first boot is an outage", "internal/cluster/node/report/report.go",
		`if !t.hasBegun() &&`, `if false && !t.hasBegun() &&`, "./test/truth", "TestHealthyReport", ""},
	{"daemon: false alarms are not counted", "internal/cluster/node/processes/timers.go",
		`if c.Survived != epoch`, `if true || c.Survived != epoch`, "./test/truth", "TestFeaturesMeet/busy", ""},
	{"daemon: a late write replaces a later one", "internal/cluster/etcd/etcd.go",
		`if writes && c.fence`, `if false && c.fence`, "./internal/cluster/etcd", "TestLateWrite", ""},
	{"daemon: the audit trail stays on its server", "internal/cluster/node/auditing/auditing.go",
		`if len(own) == 0 {`, `if true || len(own) == 0 {`, "./test/truth", "TestFeaturesMeet/absent", ""},
	{"timers: the lease stays long while the timeout is shortened", "internal/core/ft/timers.go",
		`Timers{min(was.Timeout, next.Timeout),`, `Timers{max(was.Timeout, next.Timeout),`, "./internal/core/ft", "TestLeaseWhileTimersChange", ""},
}

// ofControllers are the bugs in how a daemon sees the records, and in when it acts on them.
var ofControllers = []mutant{
	{"view: the watch is trusted", "internal/cluster/etcd/view.go",
		`!restored && v.revision >= revision`, `!restored`, "./internal/cluster/etcd", "TestViewWithoutWatch", ""},
	{"view: a restored etcd counts as an old answer", "internal/cluster/etcd/view.go",
		`v.replace(kvs, revision, restored)`, `v.replace(kvs, revision, false)`, "./internal/cluster/etcd", "TestViewGoesBack", ""},
	{"view: it is never read again as a whole", "internal/cluster/etcd/view.go",
		`began.Sub(v.loaded) >= reloadEvery`, `v.loaded.IsZero()`, "./internal/cluster/etcd", "TestViewHeals", ""},
	{"view: a change leaves the decoded records as they were", "internal/cluster/etcd/view.go",
		`v.changed, v.decoded = revision, nil`, `v.changed = revision`, "./internal/cluster/etcd", "TestViewFollows", ""},
	{"controller: a failed pass waits for its whole period", "internal/cluster/controller/controller.go",
		`sleep = min(sleep, time.Second)`, ``, "./internal/cluster/controller", "TestFailingPass", ""},
	{"controller: a signal during a pass is lost", "internal/cluster/controller/signal.go",
		`make(chan struct{}, 1)`, `make(chan struct{})`, "./internal/cluster/controller", "TestHangingPass", ""},
	{"controller: one holds up the others", "internal/cluster/controller/controller.go",
		`wg.Go(func() { c.run(ctx, log) })`, `c.run(ctx, log)`, "./internal/cluster/controller", "TestHangingPass", ""},
	{"controller: a pass that has ended counts as hanging", "internal/cluster/controller/controller.go",
		`c.began.Store(nil)`, ``, "./internal/cluster/controller", "TestHangingPass", ""},
}
