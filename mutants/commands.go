// SPDX-License-Identifier: Apache-2.0

package main

// ofCommands are the bugs by which a command destroys or exposes data that nobody asked it to.
var ofCommands = []mutant{
	{"commands: a restore goes by the drive, not by the disk", "node/disks/restoreplan.go",
		"\treturn byAddress\n", "\treturn byHistory\n", "./node/disks", "TestRestoreFindsItsDisks", ""},
	{"commands: a new disk at an old address passes for the old one", "registry/diskchange.go",
		"c.New == address && !c.Returned:", "c.New == address && c.Slot < 0:", "./node/disks", "TestRestoreFindsItsDisks", ""},
	{"commands: a schedule counts a snapshot on one host like one on two", "node/snapshots/schedule.go",
		"case twice >= keep, single && twice+once[s.Host] >= keep:", "case twice+once[s.Host] >= keep:", "./node/snapshots", "TestOutdatedKeepsSecondCopies", ""},
	{"commands: a request to delete a disk outlives its rescue", "etcd/storage.go",
		"\t\tif v.Keeps(disk) {", "\t\tif v.Deleted {", "./node", "TestRescuedDiskIsKept", ""},
	{"commands: a host is removed with an only copy", "node/hosts/hosts.go",
		"Get(\"force\") != \"yes\"", "Get(\"force\") == \"no\"", "./node", "TestEvacuateStoppedVM", ""},
	{"commands: an evacuation leaves the disks of a stopped VM", "node/disks/evacuate.go",
		"\t\te.copyOut(ctx, c, s, v, diskSet{From: e.records.Self()})\n", "", "./node", "TestEvacuateStoppedVM", ""},
	{"commands: a restore does not check for room", "node/disks/fill.go",
		"\tif need > 0 {", "\tif need == 0 {", "./node", "TestNoRoom", ""},
	{"commands: a restore gives up the old data before it has the space", "node/disks/fillwriter.go",
		"\tif err := p.stageDisks(ctx, s); err != nil {", "\tnow.Intact = false\n\tif err := p.stageDisks(ctx, s); err != nil {", "./node", "TestFailedRestoreKeepsData", ""},
	{"commands: a token without consoles moves a disk to a store", "node/access/noconsole.go",
		"unless(q.Disk == vmspec.Replicated,", "unless(q.Disk != \"\",", "./node", "TestNoConsole", ""},
}
