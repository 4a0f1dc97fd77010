// SPDX-License-Identifier: Apache-2.0

package main

// ofControls are positive controls for the tests which require that nothing happens. With each bug, the wrong reset, the wrong
// fencing or the forbidden request does happen.
var ofControls = []mutant{
	{"control: a guest is reset while it recovers", "internal/cluster/judge/restart.go",
		"if grace.Hindered || starting && ev.now.Sub(grace.Since) < ev.vm.Spec.Timers().Start {", "if starting = false; grace.Hindered {", "./test/truth", "TestAutomaticActions/recovery_stop", ""},
	{"control: a guest is reset while its disk is away", "internal/cluster/judge/restart.go",
		"Hindered: ev.isHindered(i.Conditions)", "Hindered: false", "./test/truth", "TestAutomaticActions/recovery_disk", ""},
	{"control: a guest is reset during planned work", "internal/cluster/condition/memory.go",
		"Kind: kind, VM: vm}, now) != nil", "Kind: kind, VM: vm}, now) != nil && false", "./test/truth", "TestAutomaticActions/work;", ""},
	{"control: a guest is reset because its agent hangs", "internal/cluster/judge/restart.go",
		" && ev.isSilent(list)", "", "./test/truth", "TestAutomaticActions/told:_start;_agent;", ""},
	{"control: a guest is started during planned work", "internal/cluster/judge/restart.go",
		"!sv.snapshot.Noted.SilencesVM(i.Name, sv.now)", "true", "./test/truth", "TestAutomaticActions/work_poweroff", ""},
	{"control: a server is fenced although it serves on the LAN", "internal/cluster/tiebreak/tiebreak.go",
		"s.hear(sight.Echo)", "", "./test/twoservers", "TestFencing/both_stay", ""},
	{"control: a server is fenced because its daemon is stopped", "internal/cluster/node/tiebreakcontroller/peer.go",
		"Silent: !isSignOfLife(err)", "Silent: true", "./test/twoservers", "TestFenceDevices/kernel_answers", ""},
	{"control: a VM reaches another VM's claim", "internal/cluster/etcd/authorize.go",
		" && name == string(vm)", "", "./internal/cluster/etcd", "TestVMRights", ""},
	{"control: a VM reads a range of records", "internal/cluster/etcd/authorize.go",
		"len(rangeEnd) == 0 && ", "", "./internal/cluster/etcd", "TestVMRights", ""},
	{"control: a parser opens files", "internal/base/sandbox/sandbox.go",
		"err := enter(Paths{});", "err := enter(Paths{Read: []string{`/`}});", "./internal/base/sandbox", "TestJob", ""},
	{"control: a parser writes beyond its disk", "internal/base/sandbox/copy.go",
		" || at > t.Size-int64(len(b))", "", "./internal/base/sandbox", "TestCopy", ""},
}

// ofMoments are bugs that show only at rare moments, which the simulator has to provoke. Each also has a direct test.
var ofMoments = []mutant{
	{"moment: an output leaves on a stale ack after a pause", "internal/core/ft/follower.go",
		"!f.p.leaving && now < f.lease:", "!f.p.leaving:", "./test/sim/vopr", "TestSeeds", "-seeds 300"},
	{"moment: a disk's answer is lost as a backup goes live", "internal/core/replica/backup.go",
		"	if r.gone() { // what", "	if r.gone() && r.done != nil { // what", "./test/sim/vopr", "TestSeeds", "-seeds 300"},
	{"moment: a backup forgets one output too many", "internal/core/replica/backup.go",
		"r.held[n].ID <= in.Last {", "r.held[n].ID <= in.Last+1 {", "./test/sim/vopr", "TestSeeds", "-seeds 300"},
}
