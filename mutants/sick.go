// SPDX-License-Identifier: Apache-2.0

package main

// ofSickHosts are the bugs in the rules for hosts that are alive, but can't serve a VM.
var ofSickHosts = []mutant{
	{"sick: a VM is handed over to a host that is as sick", "cluster/decide.go",
		"p.isUp(b.host) && !p.unfit(v, b.host) &&", "p.isUp(b.host) &&", "./cluster", "TestRandomUnfitHosts", ""},
	{"sick: a backup is put on a host without the VM's LAN", "cluster/place.go",
		"case a.beside != none && p.unfit(v, i):", "case a.beside != none && i < 0:", "./cluster", "TestRandomUnfitHosts", ""},
	{"sick: a VM stays on a host that can't serve it", "cluster/decide.go",
		"case in.Ailing && p.findRefuge(v):", "case in.Ailing && v.in.Epoch == 0 && p.findRefuge(v):", "./cluster", "TestUnfitHosts", ""},
	{"sick: a primary is given up before the other hosts can have reported", "node/fitness.go",
		` && age >= n.grace`, "", "./node", "TestFitness", ""},
	{"sick: a hung disk fails over although the backup's hangs too", "replica/stall.go",
		" && r.ft.Status().Backup.Disk >= w.output {", " {", "./replica", "TestEquallySickHostsStay", ""},
	{"sick: stalls are forgotten between two of them", "replica/strain.go",
		"	s.level -= passed\n", "	if s.level -= passed; since == notWaiting {\n		s.level = 0\n	}\n", "./replica", "TestLaggardIsDropped|TestHungDiskFailsOver", ""},
	{"sick: stalls are never forgiven", "replica/strain.go",
		"	s.level -= passed\n", "", "./replica", "TestBusyDisksAreTolerated", ""},
	{"sick: a primary yields to a backup that stalls", "replica/stall.go",
		" || slices.ContainsFunc(r.stalls.backups, stalling) {", " || slices.ContainsFunc(r.stalls.backups[:0], stalling) {", "./replica", "TestYield", ""},
	{"sick: an answer from behind the bridge counts as the LAN's", "host/uplink/monitor.go",
		"answered && now.Sub(m.arrived) < askEvery", "answered", "./host/uplink", "TestDeadSwitchPort", ""},
	{"sick: traffic leaves the first network when a peer is only busy", "host/paths/choice.go",
		"case leads(second, first):", "case leads(link{large: round}, first):", "./host/paths", "TestChoice", ""},
	{"sick: traffic returns at once to a network that comes and goes", "host/paths/choice.go",
		"c.failed = Second, round", "c.failed = Second, 0", "./host/paths", "TestChoice", ""},
	{"sick: a machine that is down is reported as a broken link", "node/links.go",
		" && len(y.checks[c.Subject()]) > 1:", ":", "./node", "TestLinks", ""},
	{"sick: the all-clear does not wait for the VMs", "notify/ledger.go",
		" && slices.ContainsFunc(l.Open, lacking)", " && slices.ContainsFunc(l.Open[:0], lacking)", "./notify", "TestMessages", ""},
	{"sick: two hosts send the same notification", "notify/ledger.go",
		"			d.Taken = now\n", "", "./notify", "TestDeliveryIsRetriedInOrder", ""},
	{"sick: an etcd member that stores nothing counts as well", "host/etcd/members.go",
		"!m.answered || m.applied >= m.owed", "!m.answered || m.applied <= m.owed", "./host/etcd", "TestStuckMember", ""},
}
