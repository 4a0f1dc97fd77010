// SPDX-License-Identifier: Apache-2.0

package main

// ofArchives are the bugs that lose history, or that trust a damaged history.
var ofArchives = []mutant{
	{"archive: pruning relies on a damaged base", "internal/services/archive/retain.go",
		`!b.Postdated() && k.intact(b)`, `!b.Postdated()`, "./internal/services/archive", "TestPruningAroundDamage|TestRandomPruning", ""},
	{"archive: pruning trusts a partial listing", "internal/services/archive/prune.go",
		`h = h.proven()`, ``, "./internal/services/archive", "TestPruningNeedsWholeListing", ""},
	{"archive: pruning deletes the packs of an unfinished base", "internal/services/archive/retain.go",
		`k.horizon = min(k.horizon, working)`, ``, "./internal/services/archive", "TestPruningSparesUnfinishedBase", ""},
	{"archive: a dry run deletes", "internal/services/archive/prune.go",
		`err == nil && !p.DryRun`, `err == nil`, "./internal/services/archive", "TestPruningThatDeletesNothing", ""},
	{"archive: the log continues across a gap", "internal/services/archive/segment.go",
		`c.Gap = s.After > c.Last;`, `c.Gap = false;`, "./internal/services/archive", "TestTimelineShowsGaps|TestDamage", ""},
	{"archive: a base may state any size of a block", "internal/services/archive/base.go",
		`img.BlockSize != blockSizeOf(name) || `, ``, "./internal/services/archive", "FuzzSealedObjects", ""},
	{"archive: VMs stay at the times of their own clocks", "internal/core/history/cut.go",
		`if at >= 0 {`, `if at < -1 {`, "./internal/services/archive", "TestAlignFindsOneMoment", ""},
	{"archive: a packet from beyond the end of a log is kept", "internal/core/history/cut.go",
		`owner != trace && s.traces[owner].Until < p.time+reach`, `owner < 0 && reach > 0`, "./internal/services/archive", "TestAlignFindsOneMoment", ""},
	{"archive: a short node is read", "internal/services/archive/image.go",
		`if len(b) != fanout*refSize {`, `if false {`, "./internal/services/archive", "FuzzNodes", ""},
}
