// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"tandem/client"
	"tandem/internal/cluster/notify"
)

// These variants of DataDamaged are kinds of data.
const (
	DamagedSnapshot = Variant(client.SnapshotData)
	DamagedOnStore  = Variant(client.StoreData)
)

// These conditions are about a VM's disks and snapshots.
var (
	DisksFilling = dataKinds.declare("disks-filling", Meaning{Severity: info,
		Means: "The disks are being filled by a clone or a restore.",
		Guide: "run/maintenance.md#watch-and-cancel-tasks", Commands: []string{seeTasks}})
	DisksArriving = dataKinds.declare("disks-arriving", Meaning{Severity: info, Traits: Outside,
		Means:  "The VM was restored, and a part of its disks is still only in the archive. It fetches that while it runs, and gets its backup afterwards.",
		Remedy: "Keep {vm} running, and the archive within reach.",
		Guide:  "data/site-loss.md#while-the-disks-arrive", Commands: []string{seeInfo}})
	ArrivalStalled = dataKinds.declare("arrival-stalled", Meaning{Severity: warning, Topic: client.TopicArchive, Traits: Outside, Message: notify.Attention,
		Means:  "The archive from which a restored VM fetches its disks can't be read. The guest waits whenever it needs a block that has not arrived.",
		Remedy: "Check the archive's storage, and the network to it. If the archive is damaged, rewind {vm} to a moment that does without the damaged object.",
		Guide:  "data/site-loss.md#while-the-disks-arrive", Commands: []string{seeInfo}})
	FillingFailed = dataKinds.declare("filling-failed", Meaning{Severity: warning, Topic: client.TopicSnapshots, Message: notify.Attention,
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
	DiskSetAside = dataKinds.declare("disk-set-aside", Meaning{Severity: warning, Topic: client.TopicDisks, Message: notify.SetAside,
		Means:  "A copy of a disk was kept, because it may hold newer writes.",
		Remedy: "Attach it to a VM to look at it, or remove it with tandem disk delete.",
		Guide:  "data/disks.md#if-the-current-copy-is-lost", Commands: []string{"tandem disk list  # the copy that was kept"}})
	DiskDamaged = dataKinds.declare("disk-damaged", Meaning{Severity: warning, Topic: client.TopicDisks, Message: notify.DiskDamaged,
		Means:  "A verification has found sectors that it could not repair.",
		Remedy: "Run tandem disk verify {vm}, which shows how to resolve that.",
		Guide:  "data/disks.md#damaged-data", Commands: []string{"tandem disk verify VM  # the sectors, and how to resolve them"}})
	DiskRepaired = dataKinds.declare("disk-repaired", Meaning{Severity: warning, Message: notify.DiskDamaged,
		Means:  "The last verification has repaired sectors on one host, whose drive may be failing. This ends with a verification that finds none.",
		Remedy: "Check the drives of {host}, and then run tandem disk verify {vm} again.",
		Guide:  "data/disks.md#damaged-data", Commands: []string{seeDmesg, "tandem disk verify VM  # after the repair"}})
	DataDamaged = dataKinds.declare("data-damaged", Meaning{Severity: warning, Topic: client.TopicDisks, Message: notify.Attention,
		Means:  "A snapshot, an idle disk or a disk on a store does not match its checksums, and no sound copy has repaired it. The damaged data can't be read.",
		Remedy: "Check the drives of {place}. Bring back a host that has another copy and run tandem disk verify {vm}, or restore {vm} from a snapshot or its archive.",
		Variants: Variants{
			DamagedSnapshot: "Check the drives of {place}. Bring back a host that has another copy and run tandem disk verify {vm}, or delete the snapshot {name}.",
			DamagedOnStore:  "Check the drives of the store {place}, and restore {vm} from a snapshot or its archive, or overwrite the damaged files in the guest."},
		Guide: "data/disks.md#damaged-data", Commands: []string{"tandem disk verify VM  # what is damaged now"}})
	DataRepaired = dataKinds.declare("data-repaired", Meaning{Severity: warning, Message: notify.Attention,
		Means:  "A snapshot or an idle disk was damaged on one host, whose drive may be failing, and is repaired. This ends with a verification that finds no damage there.",
		Remedy: "Check the drives of {place}, and then run tandem disk verify {vm} again.",
		Guide:  "data/disks.md#damaged-data", Commands: []string{seeDmesg, "tandem disk verify VM  # after the repair"}})
	LeftoverDamaged = dataKinds.declare("leftover-damaged", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A verification has found damage in a disk or a snapshot that belongs to no VM of this cluster.",
		Remedy: "Check the drives of {place}. Restore {name} if somebody still needs it, and otherwise delete it.",
		Guide:  "data/disks.md#damaged-data", Commands: []string{seeDmesg, "tandem disk list  # the disks that no VM uses"}})
	StoreUnchecked = dataKinds.declare("store-unchecked", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A store can't keep the checksums of a disk, so it would not notice damage.",
		Remedy: "Make room in the store's state directory, or make that writable. The store then adds the checksums by itself.",
		Guide:  "data/shared-storage.md#damaged-data", Commands: []string{"journalctl -u tandem-store  # on the store's machine"}})
	DriveFull = dataKinds.declare("drive-full", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "The drive that holds a machine's state directory is full. Its daemon lives on a small reserve, and then leaves the cluster until there is room. Its VMs keep running.",
		Remedy: "Free space in /var/lib/tandem on {subject}, or elsewhere on that drive. The daemon then continues by itself.",
		Guide:  "data/disks.md#if-a-drive-is-full", Commands: []string{seeSpace}})
	SnapshotFailed = dataKinds.declare("snapshot-failed", Meaning{Severity: warning, Topic: client.TopicSnapshots, Message: notify.SnapshotFailed,
		Means:  "The last scheduled snapshot has failed.",
		Remedy: "Remove the cause, and run tandem snapshot create {vm}.",
		Guide:  "data/snapshots.md#take-a-snapshot", Commands: []string{seeEvents, "tandem snapshot create VM  # after the repair"}})
)

// These conditions are about a VM's archive.
var (
	ArchiveBehind = dataKinds.declare("archive-behind", Meaning{Severity: warning, Topic: client.TopicArchive, Message: notify.ArchiveBehind,
		Means:  "The archive has lagged or failed for more than a minute.",
		Remedy: "Check the archive's storage, and the network to it.",
		Guide:  "data/archive.md#see-how-far-you-can-go-back", Commands: []string{seeInfo, seeHistory}})
	ArchiveUnproven = dataKinds.declare("archive-unproven", Meaning{Severity: warning, Topic: client.TopicArchive, Message: notify.ArchiveUnproven,
		Means:  "The last rehearsal of a restore has failed.",
		Remedy: "Run tandem archive verify {vm} again after the next base.",
		Guide:  "data/archive.md#test-that-a-restore-works", Commands: []string{seeEvents, "tandem archive verify VM  # rehearse a restore again"}})
	ArchiveAtRisk = dataKinds.declare("archive-at-risk", Meaning{Severity: warning, Topic: client.TopicArchive, Message: notify.ArchiveAtRisk,
		Means:  "The archive has a risk, such as a second writer or a wrong clock.",
		Remedy: "See tandem info {vm}.",
		Guide:  "data/archive.md#see-how-far-you-can-go-back", Commands: []string{seeInfo, seeHistory}})
	Replaced = dataKinds.declare("replaced", Meaning{Severity: warning, Topic: client.TopicArchive, Message: notify.Attention,
		Means:    "The VM was restored from its archive in another cluster and has run there, so this one is outdated. It starts only with a yes.",
		Remedy:   "To get the newer work, run tandem archive leave {vm} in that cluster, and here the command that it prints. If that cluster is lost, run tandem archive restore {archive} --all --start. To use this one instead, run tandem start {vm} --yes.",
		Variants: Variants{AfterDrill: "If the other one was a drill, stop it, and run tandem start {vm} --yes here. If it has the work, run tandem stop {vm} here."},
		Guide:    "data/site-loss.md#if-the-old-site-returns", Commands: []string{seeHistory}})
	ArchiveKey = dataKinds.declare("archive-key", Meaning{Severity: warning, Topic: client.TopicArchive, Message: notify.ArchiveKey,
		Means:  "Only the cluster is known to have the archive's key.",
		Remedy: "Keep the key elsewhere, and run tandem archive confirm {subject}.",
		Guide:  "data/archive.md#set-up-an-archive", Commands: []string{"tandem archive confirm NAME  # asks for your copy of the key"}})
)
