// SPDX-License-Identifier: Apache-2.0

package main

// ofCommands are the bugs by which a command destroys or exposes data that nobody asked it to.
var ofCommands = []mutant{
	{"commands: a restore goes by the drive, not by the disk", "internal/cluster/node/disks/restoreplan.go",
		"\treturn byAddress\n", "\treturn byHistory\n", "./internal/cluster/node/disks", "TestRestoreFindsItsDisks", ""},
	{"commands: a new disk at an old address passes for the old one", "internal/cluster/node/disks/restoreplan.go",
		"is(c.New) && !c.Returned:", "is(c.New) && c.Slot < 0:", "./internal/cluster/node/disks", "TestRestoreFindsItsDisks", ""},
	{"commands: a schedule counts a snapshot on one host like one on two", "internal/cluster/node/snapshots/schedule.go",
		"case twice >= keep, single && twice+once[s.Host] >= keep:", "case twice+once[s.Host] >= keep:", "./internal/cluster/node/snapshots", "TestOutdatedKeepsSecondCopies", ""},
	{"commands: a request to delete a disk outlives its rescue", "internal/cluster/etcd/storage.go",
		"\t\tif v.Keeps(disk) {", "\t\tif v.Deleted {", "./internal/cluster/node", "TestRescuedDiskIsKept", ""},
	{"commands: a host is removed with an only copy", "internal/cluster/node/hosts/hosts.go",
		"Get(\"force\") != \"yes\"", "Get(\"force\") == \"no\"", "./internal/cluster/node", "TestEvacuateStoppedVM", ""},
	{"commands: an evacuation leaves the disks of a stopped VM", "internal/cluster/node/disks/evacuate.go",
		"\t\te.copyOut(ctx, c, s, v, diskSet{From: e.records.Self()})\n", "", "./internal/cluster/node", "TestEvacuateStoppedVM", ""},
	{"commands: a restore does not check for room", "internal/cluster/node/disks/fill.go",
		"p.Need += data", "p.Need *= data", "./internal/cluster/node", "TestNoRoom", ""},
	{"commands: a restore gives up the old data before it has the space", "internal/cluster/node/disks/fillwriter.go",
		"\tp.run.Release()\n", "\tp.View.Intact = false\n", "./internal/cluster/node", "TestFailedRestoreKeepsData", ""},
	{"commands: a token without consoles moves a disk to a store", "internal/cluster/node/access/noconsole.go",
		"unless(volume.Parse(q.Disk).IsNew(),", "unless(q.Disk != \"\",", "./internal/cluster/node", "TestNoConsole", ""},
}
