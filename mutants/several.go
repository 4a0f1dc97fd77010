// SPDX-License-Identifier: Apache-2.0

package main

const groups = "TestScenarios|TestRandomGroups|TestAnyTwoOfThree"

// ofSeveral are bugs with several backups and passive followers: rules 11 to 16 of package ft.
var ofSeveral = []mutant{
	{"several: an output waits for the newest backup only", "ft/primary.go",
		"limit = min(limit, f.limit(now))", "limit = f.limit(now)", "./ft", groups, ""},
	{"several: a backup is dropped without a claim while another remains", "ft/follower.go",
		`f.leave(now, true, "backup lost: "+why)`, `f.leave(now, f.p.Backups() == 1, "backup lost: "+why)`, "./ft", groups, ""},
	{"several: a backup that was lost during a claim is forgotten although that names it", "ft/primary.go",
		"f.state == Claiming && !slices.Contains(p.claim.named, f)", "f.state == Claiming", "./ft", "TestLostDuringClaim", ""},
	{"several: a backup executes what another lacks", "ft/rejoin.go",
		"if b.grouped() && !b.group.won {", "if b.grouped() && !b.active {", "./ft", groups, ""},
	{"several: a backup executes the rest of the log before it claims", "ft/rejoin.go",
		"		b.claim(why)\n", "		b.group.stable = b.complete\n		b.hand()\n		b.claim(why)\n", "./ft", groups, ""},
	{"several: the winner does not wait for the backups that it named", "ft/group.go",
		"f.told.ever = true, true, true, true, true", "f.told.ever = true, true, false, true, true", "./ft", groups, ""},
	{"several: a backup goes on that the record does not name", "ft/rejoin.go",
		" || !slices.Contains(w.Backups, b.cfg.Name) {", " {", "./ft", groups, ""},
	{"several: a backup waits for a dead winner for ever", "ft/rejoin.go",
		"b.life.silence >= b.hung(b.cfg.Timeout)+b.cfg.LagStop", "b.life.silence >= Never", "./ft", groups, ""},
	{"several: a backup keeps entries that the winner lacks", "ft/rejoin.go",
		"keep := min(b.complete, m.To)", "keep := b.complete", "./ft", groups, ""},
	{"several: a backup follows the winner of another log", "ft/rejoin.go",
		"case m.Former != b.group.primary:", `case m.Former == "":`, "./ft", "TestTakeoverMustFit", ""},
	{"several: a backup is activated while outputs from before its clone are held", "ft/group.go",
		" && p.out.released >= f.start.output &&", " &&", "./ft", "TestActivationWaitsForOutputs", ""},
	{"several: an entry for one backup reaches all", "ft/primary.go",
		"f.append(now, impersonal(e))", "f.append(now, e)", "./ft", groups, ""},
	{"several: a passive follower is never dropped", "ft/follower.go",
		"if f.who.Passive && f.log.bytes >= f.cfg.LogBuffer {", "if f.who.Passive && f.log.bytes < 0 {", "./ft", "TestPassiveFallsBehind", ""},
	{"several: a passive follower can stop the guest", "ft/primary.go",
		"		if f.who.Passive {\n			continue\n		}\n", "", "./ft", "TestPassiveFallsBehind", ""},
	{"several: the winner writes to the disk before the other backup has the request", "replica/writes.go",
		"return r.gate.inherited != 0 || r.failures", "return r.failures", "./replica", "TestWinnerWaitsWithDisk", ""},
	{"several: a pending flush ends without the inherited backup", "replica/followers.go",
		"if r.gate.inherited == 0 || q.Op", "if r.gate.inherited != 0 || q.Op", "./replica", "TestInheritedFlush", ""},
	{"several: a disk becomes current with a claim although it lacks a flush", "replica/followers.go",
		"if r.ft.Backups() < 2 || slices", "if r.ft.Backups() < 9 || slices", "./replica", "TestFlushWaitsForSeveral", ""},
	{"several: changes are forgotten that a third disk lacks", "replica/followers.go",
		"disk: r.tracked[i].disk, failed: true}", "disk: r.tracked[i].disk}", "./sim/vopr", "TestSeveral", "-seeds 300"},
}
