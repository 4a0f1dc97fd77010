// SPDX-License-Identifier: Apache-2.0

package main

// ofFlushes are the bugs in deferred flushes.
var ofFlushes = []mutant{
	{"flushes: outputs do not wait for a deferred flush", "internal/core/ft/primary.go",
		"f.limit(now), f.flushed())", "f.limit(now))", "./test/sim/vopr", "TestSeeds", "-seeds 300"},
	{"flushes: a deferred flush is not noted", "internal/core/replica/flushes.go",
		"r.gate.deferring = true", "r.gate.deferring = false", "./test/sim/vopr", "TestSeeds", "-seeds 300 -checkpoints"},
	{"flushes: it is enough that a backup has received a flush", "internal/core/ft/deferred.go",
		"x.seq > f.peer.Executed", "x.seq > f.log.acked.group", "./test/sim/vopr", "TestSeeds", "-seeds 300"},
	{"flushes: only the first backup is waited for", "internal/core/ft/deferred.go",
		"f.peer.Executed && f.needsFlushes()", "f.peer.Executed && f.needsFlushes() && f == f.p.followers[0]", "./test/sim/vopr", "TestSeveral", "-seeds 300"},
	{"flushes: a backup's later writes overtake its flush", "internal/core/replica/follow.go",
		"	case !o.done:\n", "	case !o.done && o.Op != event.DiskFlush:\n", "./test/sim/vopr", "TestSeeds", "-seeds 300"},
	{"flushes: a flush that may not be deferred does not wait", "internal/core/replica/flushes.go",
		"	default:\n		return false\n", "", "./test/sim/vopr", "TestSeeds", "-seeds 300"},
	{"flushes: a winner repeats outputs that another backup has not flushed", "internal/core/replica/followers.go",
		"		r.ft.Defer(last)\n", "", "./internal/core/replica", "TestInheritedFlush", ""},
	{"flushes: the screen does not wait for them", "internal/core/replica/screen.go",
		"r.ft.Durable()", "r.ft.Logged()", "./internal/core/replica", "TestScreenWaitsForFlush", ""},
	{"flushes: the guest outruns a slower disk", "internal/core/ft/deferred.go",
		"min(d.late+1, maxDeferred)", "0", "./internal/core/replica", "TestDeferringHeedsSlowDisk", ""},
	{"flushes: each takes a checkpoint", "internal/core/checkpoint/recorder.go",
		"o.External() && q.Op != event.DiskFlush", "o.External() || q.Op == event.DiskFlush", "./test/sim/vopr", "TestCommitCosts", ""},
}
