// SPDX-License-Identifier: Apache-2.0

package condition

import "tandem/internal/cluster/notify"

// These conditions are about a VM's disks and snapshots.
var (
	DisksFilling = dataKinds.declare("disks-filling", Meaning{Severity: info,
		Means:  "The disks are being filled by a clone or a restore.",
		Remedy: "Follow that with tandem task list.",
		Guide:  "run/maintenance.md#watch-and-cancel-tasks", Commands: []string{seeTasks}})
	FillingFailed = dataKinds.declare("filling-failed", Meaning{Severity: warning, Message: notify.Attention,
		Means:  "A clone or a restore has failed.",
		Remedy: "Repeat it, restore a snapshot, or delete the VM.",
		Guide:  "run/maintenance.md#watch-and-cancel-tasks", Commands: []string{seeTasks}})
	DisksAway = dataKinds.declare("disks-away", Meaning{Severity: info,
		Means: "No host that is up has the current copy of the replicated disks.",
		Guide: "run/failures.md#all-machines-have-lost-power", Commands: []string{seeWait, seeEvents}})
	DisksLost = dataKinds.declare("disks-lost", Meaning{Severity: warning, Message: notify.Attention,
		Means:  "The server that had the current copy of the replicated disks was removed or replaced, so the VM can't start.",
		Remedy: "If that server still has the disks, mount them and let it join again. Otherwise restore {vm} from its archive or a snapshot, or start it from a stale copy.",
		Guide:  "data/disks.md#if-the-current-copy-is-lost", Commands: []string{"tandem disk list  # the copies that are left"}})
	DiskSetAside = dataKinds.declare("disk-set-aside", Meaning{Severity: warning, Message: notify.SetAside,
		Means:  "A copy of a disk was kept, because it may hold newer writes.",
		Remedy: "Attach it to a VM to look at it, or remove it with tandem disk delete.",
		Guide:  "data/disks.md#if-the-current-copy-is-lost", Commands: []string{"tandem disk list  # the copy that was kept"}})
	DiskDamaged = dataKinds.declare("disk-damaged", Meaning{Severity: warning, Message: notify.DiskDamaged,
		Means:  "A verification has found sectors that it could not repair.",
		Remedy: "Run tandem disk verify {vm}, which shows how to resolve that.",
		Guide:  "data/disks.md#damaged-data", Commands: []string{"tandem disk verify VM  # the sectors, and how to resolve them"}})
	DiskRepaired = dataKinds.declare("disk-repaired", Meaning{Severity: warning, Message: notify.DiskDamaged,
		Means:  "The last verification has repaired sectors on one host, whose drive may be failing. This ends with a verification that finds none.",
		Remedy: "Check the drives of {host}, and then run tandem disk verify {vm} again.",
		Guide:  "data/disks.md#damaged-data", Commands: []string{seeDmesg, "tandem disk verify VM  # after the repair"}})
	SnapshotFailed = dataKinds.declare("snapshot-failed", Meaning{Severity: warning, Message: notify.SnapshotFailed,
		Means:  "The last scheduled snapshot has failed.",
		Remedy: "Remove the cause, and run tandem snapshot create {vm}.",
		Guide:  "data/snapshots.md#take-a-snapshot", Commands: []string{seeEvents, "tandem snapshot create VM  # after the repair"}})
)

// These conditions are about a VM's archive.
var (
	ArchiveBehind = dataKinds.declare("archive-behind", Meaning{Severity: warning, Message: notify.ArchiveBehind,
		Means:  "The archive has lagged or failed for more than a minute.",
		Remedy: "Check the archive's storage, and the network to it.",
		Guide:  "data/archive.md#see-how-far-you-can-go-back", Commands: []string{seeInfo, seeHistory}})
	ArchiveUnproven = dataKinds.declare("archive-unproven", Meaning{Severity: warning, Message: notify.ArchiveUnproven,
		Means:  "The last rehearsal of a restore has failed.",
		Remedy: "Run tandem archive verify {vm} again after the next base.",
		Guide:  "data/archive.md#test-that-a-restore-works", Commands: []string{seeEvents, "tandem archive verify VM  # rehearse a restore again"}})
	ArchiveAtRisk = dataKinds.declare("archive-at-risk", Meaning{Severity: warning, Message: notify.ArchiveAtRisk,
		Means:  "The archive has a risk, such as a second writer or a wrong clock.",
		Remedy: "See tandem info {vm}.",
		Guide:  "data/archive.md#see-how-far-you-can-go-back", Commands: []string{seeInfo, seeHistory}})
	ArchiveKey = dataKinds.declare("archive-key", Meaning{Severity: warning, Message: notify.ArchiveKey,
		Means:  "Only the cluster is known to have the archive's key.",
		Remedy: "Keep the key elsewhere, and run tandem archive confirm {subject}.",
		Guide:  "data/archive.md#set-up-an-archive", Commands: []string{"tandem archive confirm NAME  # asks for your copy of the key"}})
)
