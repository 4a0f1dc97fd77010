// SPDX-License-Identifier: Apache-2.0

package main

// ofStatus are the bugs in what tandem says and decides about a guest's LAN. Release 0.5.0 has all but the last.
var ofStatus = []mutant{
	{"status: what has answered is forgotten at each start", "internal/cluster/registry/proof.go",
		`; !exists ||`, `; restarted || !exists ||`, "./test/truth", "TestRareFaults/remembered", ""},
	{"status: an answer to the guest's own host is proof enough", "internal/cluster/judge/lan.go",
		`	case missed:`, `	case missed && false:`, "./test/truth", "TestRareFaults/own-host", ""},
	{"report: a guest that may be cut off counts as served", "internal/cluster/condition/kinds_guest.go",
		"DoubtPath, Traits: Probed | InGuest | Outside | ClientPath", "DoubtPath, Traits: Probed | InGuest | Outside", "./test/truth", "TestRareFaults/unproven", ""},
	{"report: an answer at the wrong address counts as service", "internal/cluster/availability/sighting.go",
		"now-own.Resumed > s.MaxAge", "false", "./test/truth", "TestRareFaults/elsewhere", ""},
	{"status: a host that has cut the guest off counts as fit again", "internal/cluster/judge/memory.go",
		`if !barred && (r.shownBy`, `if false && (r.shownBy`, "./test/truth", "TestRareFaults/barred", ""},
	{"status: no third party decides which server is cut off", "internal/cluster/judge/lan.go",
		`if f.Unsuccessful() && ev.otherHost(o, better) != nil {`, `if false && ev.otherHost(o, better) != nil {`, "./test/truth", "TestRareFaults/own-tags", ""},
	{"status: test frames ignore the guest's own tags", "internal/cluster/judge/tap.go",
		`frames := o.find(client.TestFrames, in)`, `frames := o.find(client.TestFrames, registry.Segment{Card: in.Card})`, "./test/truth", "TestRareFaults/own-tags", ""},
	{"status: a second owner of the guest's address goes unnoticed", "internal/cluster/judge/guest.go",
		`ev.duplicateRule(), `, ``, "./test/truth", "TestRareFaults/duplicate", ""},
	{"status: an outage is over as soon as the answer is unknown", "internal/cluster/judge/troubles.go",
		`case wasDown && unproven`, `case false && wasDown && unproven`, "./test/truth", "TestRareFaults/unknown", ""},
	{"status: a VM that is stopped gives an all-clear", "internal/cluster/notify/writer.go",
		`ended[at].Repeats = why.Withdrawn, `, `ended[at].Repeats = "", `, "./test/truth", "TestStopEndsNoOutage", ""},
	{"status: a failure from before a repair counts against the other host", "internal/cluster/probe/guest.go",
		`if passing > s.passing && s.missed > 0 {`, `if false {`, "./test/truth", "TestRareFaults/repaired", ""},
	{"truth: without a quorum, a guest with no link counts as served", "internal/cluster/availability/sighting.go",
		"!current && unplugged && own.Local", "false", "./test/truth", "TestFeaturesMeet/no-link", ""},
}
