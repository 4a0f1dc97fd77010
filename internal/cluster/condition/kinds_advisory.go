// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"tandem/client"
	"tandem/internal/cluster/notify"
)

// These conditions need attention or explain something, but leave the VM protected.
var (
	CheckWarning = advisoryKinds.declare("check-warning", Meaning{Severity: warning, Traits: Probed | OfCheck, Message: notify.Attention,
		Means:    "A check with severity=warning does not pass.",
		Remedy:   "Look at the service in the guest with tandem console {vm}.",
		Variants: Variants{CommandNotRun: repairCommand},
		Guide:    "run/monitoring.md#check-the-service", Commands: []string{seeTests, seeConsole, resetIfHung}})
	AddressUnused = advisoryKinds.declare("address-unused", Meaning{Severity: warning, Message: notify.Attention,
		Means:  "The guest answers at some addresses of its routed card, but not at this one.",
		Remedy: "Add {subject} in the guest; DHCP and DHCPv6 give it only the first address of each IP version. For a prefix, you can instead list an address in the card that the guest uses.",
		Guide:  "run/routed.md#if-the-guest-cant-be-reached", Commands: []string{seeConsole}})
	SharedAddress = advisoryKinds.declare("shared-address", Meaning{Severity: warning, Traits: Outside, Message: notify.Outage,
		Means:  "Two VMs of the cluster use one address.",
		Remedy: "Give one of them another address.",
		Guide:  "run/network.md#the-guests-address", Commands: []string{seeAddresses, seeConsole}})
	AddressAgentFailing = advisoryKinds.declare("address-agent-failing", Meaning{Severity: warning, Message: notify.Attention,
		Means:  "The last call of a routed address's agent has failed, and the address has not arrived since. The call is repeated.",
		Remedy: "Repair the agent or its credentials on {host}; tandem events {vm} shows the calls.",
		Guide:  "run/provider.md#when-the-agent-fails", Commands: []string{testAgent, seeEvents}})
	AddressMoving = advisoryKinds.declare("address-moving", Meaning{Severity: info,
		Means: "A routed address has not followed the primary yet. Another server forwards its packets, and must stay on."})
	FailoverSlow = advisoryKinds.declare("failover-slow", Meaning{Severity: warning, Message: notify.Attention,
		Means:  "By the measured flushes, a failover would take more than four times as long as the VM's settings aim for.",
		Remedy: "Give the slow machine a faster drive, or take other work off that drive.",
		Guide:  "run/cluster.md#make-the-failover-faster", Commands: []string{"tandem ft status VM  # which machine is slow", seeDoctor}})
	FewBackups = advisoryKinds.declare("few-backups", Meaning{Severity: warning, Message: notify.Attention,
		Means:  "The VM has fewer backups than it should have.",
		Remedy: "Bring back a host that is down, or run tandem set {vm} --backups 1.",
		Guide:  "run/failures.md#a-server-is-down", Commands: []string{seeNodes, seeEvents, awaitProtection}})
	ChangePending = advisoryKinds.declare("change-pending", Meaning{Severity: warning, Message: notify.Attention,
		Means:  "A change of a disk, a disc, a link or the memory target is stored, and the guest is not known to have it yet.",
		Remedy: "Wait. If it lasts, check that the VM runs, and that the daemon of its primary's host does.",
		Guide:  "run/maintenance.md#watch-and-cancel-tasks", Commands: []string{seeInfo, seeNodes}})
	Placement = advisoryKinds.declare("placement", Meaning{Severity: info,
		Means: "A copy is being moved, or is not where it should be."})
	PrimaryStarved = advisoryKinds.declare("primary-starved", Meaning{Severity: warning, Traits: Outside, Message: notify.Attention,
		Means:  "The primary gets less than a tenth of the CPU time that it needs.",
		Remedy: "Check the load and the memory of {host}.",
		Guide:  "run/failures.md#servers-that-are-half-dead", Commands: []string{"top  # on that server: what uses its CPUs and its memory"}})
	LinkLimits = advisoryKinds.declare("link-limits", Meaning{Severity: info, Traits: Outside,
		Means:  "The guest is slowed down, because it writes faster than the link to its backup carries.",
		Remedy: "Use a faster link."})
	GuestFrozen = advisoryKinds.declare("guest-frozen", Meaning{Severity: warning, Topic: client.TopicConsole, Traits: Outside, Message: notify.GuestFrozen,
		Means:  "The guest's agent has not confirmed a thaw after a snapshot.",
		Remedy: "Thaw its file systems in the guest, or run tandem reset {vm}.",
		Guide:  "data/snapshots.md#a-guest-that-stays-frozen", Commands: []string{seeConsole, "fsfreeze --unfreeze /  # in the guest, for each file system"}})
	GuestLowSpace = advisoryKinds.declare("guest-low-space", Meaning{Severity: warning, Message: notify.Attention,
		Means:  "The guest's agent reports that less than 10 % of a file system is free. This ends at 15 %.",
		Remedy: "Delete files in the guest, or enlarge its disk with tandem disk resize.",
		Guide:  "data/disks.md#enlarge-add-or-remove-a-disk", Commands: []string{seeInfo, "tandem disk resize VM 0 40G  # the disk's number and its new size"}})
	FalseAlarms = advisoryKinds.declare("false-alarms", Meaning{Severity: warning, Message: notify.Attention,
		Means:  "Copies that were only slow have been taken for dead, so the VM runs with a longer timeout than its settings ask for. This ends after 10 calm minutes.",
		Remedy: "Take load off the servers and their network, reserve CPUs with tandem set {vm} --host-cpus, or wait longer with tandem set {vm} --failover-time.",
		Guide:  "run/cluster.md#false-alarms", Commands: []string{seeEvents, "tandem set VM --failover-time 500ms  # also while it runs"}})
	CardUnplugged = advisoryKinds.declare("card-unplugged", Meaning{Severity: info, Traits: Outside,
		Means:  "An operator has taken the link of a network card down. The guest is not reset for its checks meanwhile.",
		Remedy: plugIn})
	PuttingBack = advisoryKinds.declare("putting-back", Meaning{Severity: info, Traits: Outside,
		Means:  "Files are being put back into the guest. It is not reset for its checks meanwhile.",
		Remedy: "Follow that with tandem task list."})
)
