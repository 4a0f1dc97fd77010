// SPDX-License-Identifier: Apache-2.0

package main

// ofTies are the bugs in the tie-breaker and in fencing.
var ofTies = []mutant{
	{"ties: a backup claims a reserved epoch", "internal/cluster/etcd/arbiter.go",
		"cur.Epoch < want.Epoch && cur.Reserved", "false", "./test/twoservers", "TestWitnessAway", ""},
	{"ties: a stale disk boots although the epoch is reserved", "internal/cluster/decide.go",
		"in, want := v.in, v.want", "in, want := v.in, v.want\nin.Reserved = false", "./test/sim/vopr", "TestTies", ""},
	{"ties: a daemon forgets that a reservation was used", "internal/cluster/node/ties/ties.go",
		"etcd.ValidName(e.Name())", "false", "./test/twoservers", "TestClusterOfTwo", ""},
	{"ties: a reservation can be used while its release is on the way", "internal/cluster/node/ties/agree.go",
		"k.dropHold(vm, cl); err", "ctx.Err(); err", "./internal/cluster/node/ties", "TestUnansweredWrites", ""},
	{"ties: a backup takes over although its primary was seen to outlive it", "internal/cluster/node/ties/agree.go",
		"runs && k.isLeftBehind(p)", "runs && false", "./test/twoservers", "TestClusterOfTwo", ""},
	{"ties: an idle disk is trusted after its primary was overruled", "internal/cluster/node/ties/agree.go",
		"!k.table.HasReplica(v.Name)", "false", "./test/twoservers", "TestWitnessAway", ""},
	{"ties: a reservation ends before the records doubt the idle disks", "internal/cluster/node/ties/agree.go",
		"slices.Contains(observe.CurrentHosts(s, v), k.records.Self())", "false", "./internal/cluster/node/ties", "TestOverruleWaitsForReport", ""},
	{"ties: a primary breaks its promise", "internal/cluster/node/ties/promise.go",
		"time.Now().After(h.boundUntil)", "true", "./test/twoservers", "TestFencing", ""},
	{"ties: a new daemon forgets a promise", "internal/cluster/node/ties/ties.go",
		"&h; h.Promised", "&h; false", "./test/twoservers", "TestFencing", ""},
	{"ties: a late proof counts", "internal/cluster/node/fencing/fencing.go",
		"ties.PromiseTime - time.Second", "4 * ties.PromiseTime", "./test/twoservers", "TestFencing", ""},
	{"ties: both servers fence at once", "internal/cluster/node/fencing/fencing.go",
		"f.Devices.records.Self() > partner", "false", "./test/twoservers", "TestFencing", ""},
	{"ties: a silent device counts as off", "internal/cluster/node/fencing/fencing.go",
		"!off || !stillJustified", "!off && err == nil || !stillJustified", "./test/twoservers", "TestFencing", ""},
}
