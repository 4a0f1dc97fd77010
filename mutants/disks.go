// SPDX-License-Identifier: Apache-2.0

package main

// ofDisks are the bugs in the rules for replicated disks that a cluster manages.
var ofDisks = []mutant{
	{"disks: a VM without a current copy starts anywhere", "cluster/plan.go",
		"if v.in.Replicated || len(v.in.Disks) > 0 {", "if len(v.in.Disks) > 0 {", "./cluster", "TestReplicatedDisks", ""},
	{"disks: a VM starts from a stale copy", "cluster/place.go",
		"v.disks != nil && !v.disks.has(i):", "v.disks != nil && i < 0:", "./sim/vopr", "TestSeeds", "-seeds 300"},
	{"disks: a backup is placed on a full host", "cluster/place.go",
		"s.space < a.space(s)+p.policy.SpareSpace:", "s.space < a.space(s):", "./cluster", "TestReplicatedDisks", ""},
	{"disks: the loser of a claim has a current copy", "registry/storage.go",
		"c.Epoch == cl.Epoch && c.Owner == cl.Owner", "c.Epoch == cl.Epoch", "./node", "TestCurrentHosts", ""},
	{"disks: a backup is dismissed without a claim", "replica/clone.go",
		"r.ft.ClaimToDismiss(r.anyTracked())", "r.ft.ClaimToDismiss(false)", "./replica", "TestCurrentBackup", "-seeds 20"},
	{"disks: a backup is current before it has caught up", "replica/follow.go",
		"	r.pair()\n", "	r.pair()\n	r.synchronized(r.ft.Status().Epoch)\n", "./replica", "TestCurrentBackup", "-seeds 20"},
	{"disks: a backup is current although flushes don't wait for it", "replica/tracked.go",
		"(d.Disk != event.ReplicatedFlush || r.tracked[i].disk == nil)", "r.tracked[i].disk == nil", "./replica", "TestUnflushedBackupIsStale", ""},
	{"disks: a flush does not wait for the backup", "replica/writes.go",
		"return !r.ft.Followed() || f.output <= r.ft.Status().Backup.Disk", "return f.done", "./sim/vopr", "TestSeeds", "-seeds 1000"},
	{"disks: a change is forgotten before the backup has flushed it", "replica/tracked.go",
		"if !t.flush.done || t.flush.output > backup {", "if !t.flush.done {", "./replica", "TestChangesWaitForBackup", ""},
	{"disks: a primary without a backup forgets changes", "replica/writes.go",
		"			t.confirm(r.ft.Status().Backup.Disk)\n		}\n", "			t.confirm(r.ft.Status().Backup.Disk)\n		} else if t.disk != nil && r.ft.Status().Backup.Disk == 0 {\n			t.disk.Settle(1 << 60)\n		}\n", "./sim/vopr", "TestSeeds", "-seeds 300"},
	{"disks: old pairings outlive the changes that they need", "world/changes/changes.go",
		"	s.pairings = s.pairings[max(len(s.pairings)-1, 0):]\n", "", "./sim/vopr", "TestSeeds", "-seeds 1000"},
	{"disks: what only the returning host has written is not compared", "replica/offer.go",
		"		scope.SetRegions(a.theirs)\n", "", "./replica", "TestReturningHostIsRolledBack", ""},
	{"disks: a diverged backup keeps its pairing", "replica/backup.go",
		"	r.unpair()\n", "", "./replica", "TestDivergedBackupIsCompared", ""},
	{"disks: a write does not wait for its intent", "host/filedisk/intents.go",
		"ready := !t.needed || t.isDurable(r)", "ready := true", "./host/filedisk", "TestIntents", ""},
	{"disks: failed claims push the true one out of the mark", "world/mark.go",
		"old.Epoch+1 < c.Epoch,", "old.Epoch+1 < c.Epoch, len(current) == 2,", "./world", "TestMarkOutlivesFailedClaims", ""},
}
