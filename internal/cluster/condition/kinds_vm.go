// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"tandem/client"
	"tandem/internal/cluster/notify"
)

// The VM does not run, or its guest has crashed.
var (
	GuestCrashed = vmKinds.declare("guest-crashed", Meaning{
		Severity: critical, Topic: client.TopicConsole, Status: StatusCrashed, Affects: Guest, Traits: InGuest, Message: notify.Down, Supersedes: Probed | Transient,
		Means:    "The guest's kernel has panicked, or its watchdog has expired.",
		Remedy:   "Read its last messages with tandem console {vm}, and then run tandem reset {vm}.",
		Guide:    "run/failures.md#when-a-guest-crashes",
		Commands: []string{"tandem console VM  # its last messages; Ctrl-A x leaves", "tandem reset VM  # boot it again"}})
	Off = vmKinds.declare("off", Meaning{Severity: info, Status: StatusNotRunning, Affects: Guest | Failover, Traits: Obvious, Supersedes: Probed,
		Means: "The VM is off on purpose."})
	PoweredOff = vmKinds.declare("powered-off", Meaning{
		Severity: warning, Topic: client.TopicEvents, Status: StatusNotRunning, Affects: Guest | Failover, Message: notify.PoweredOff, Supersedes: Probed,
		Means:  "A guest with fault tolerance or a check has powered off, and nobody asked the cluster for that.",
		Remedy: "Run tandem start {vm}, or tandem stop {vm} if it should stay off.",
		Guide:  "run/monitoring.md#reboot-or-start-a-guest-automatically", Commands: []string{seeEvents, "tandem start VM  # boot it again"}})
	WaitsForProof = vmKinds.declare("waits-for-proof", Meaning{
		Severity: critical, Status: StatusNotRunning, Affects: Guest | Failover, Traits: Outside, Message: notify.Down, Supersedes: Probed,
		Means:  "The primary's server is silent and holds the tie-breaker. It may have continued alone, so no other copy may.",
		Remedy: "Bring {host} back. If it is really off, tandem cluster dead {host} shows how the VM would continue, and asks.",
		Guide:  "run/failures.md#the-service-is-down-and-a-server-does-not-answer", Commands: []string{seeAdvice, declareDead}})
	TakeoverWaits = vmKinds.declare("takeover-waits", Meaning{
		Severity: critical, Status: StatusNotRunning, Affects: Guest | Failover, Traits: Outside, Message: notify.Down, Supersedes: Probed,
		Means:  "A backup has won the VM, but it can't continue before it has locked the old primary out of a store or a switch, which is down.",
		Remedy: "Bring that store or switch back. The VM then continues by itself.",
		Guide:  "run/failures.md#failures-with-a-store-or-a-switch", Commands: []string{seeEvents}})
	NotRunning = vmKinds.declare("not-running", Meaning{
		Severity: critical, Topic: client.TopicEvents, Status: StatusNotRunning, Affects: Guest | Failover, Traits: Obvious, Message: notify.Down, Supersedes: Probed,
		Means:  "The VM should run, but no copy does.",
		Remedy: "See why with tandem events {vm}.",
		Guide:  "run/failures.md#all-machines-have-lost-power", Commands: []string{seeWait, seeEvents}})
)

// A component that the VM depends on is down.
var (
	StoreDown = vmKinds.declare("store-down", Meaning{Severity: warning, Status: StatusStoreDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A host can't reach a store.",
		Remedy: "Check the store's machine, and the network to it.",
		Guide:  "run/failures.md#failures-with-a-store-or-a-switch", Commands: []string{seeNodes}})
	DiskFull = vmKinds.declare("disk-full", Meaning{
		Severity: critical, Status: StatusDiskDown, Affects: Guest | Failover, Traits: Outside, Message: notify.Down,
		Means:  "The VM is paused, because the server or store that holds its disk has no space left. The guest has lost nothing.",
		Remedy: "Free some space there, or enlarge the file system. The VM then continues by itself.",
		Guide:  "run/failures.md#a-servers-disk-is-full-or-failing", Commands: []string{seeEvents, seeSpace}})
	DiskDown = vmKinds.declare("disk-down", Meaning{Severity: warning, Status: StatusDiskDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A disk hangs, has returned an error in the last minute, or is no longer served.",
		Remedy: "Check the drives that hold it; tandem events {vm} shows the errors.",
		Guide:  "run/failures.md#a-servers-disk-is-full-or-failing", Commands: []string{seeEvents, seeDmesg, seeSpace}})
	DriveDown = vmKinds.declare("drive-down", Meaning{Severity: warning, Status: StatusDriveDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A host's file system for replicated disks hangs, fails or is not mounted.",
		Remedy: "Check the drives and the free space of {host}.",
		Guide:  "run/failures.md#a-servers-disk-is-full-or-failing", Commands: []string{seeEvents, seeDmesg, seeSpace}})
	SwitchDown = vmKinds.declare("switch-down", Meaning{Severity: warning, Status: StatusSwitchDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A host can't reach a tandem switch.",
		Remedy: "Check the switch's machine, and the network to it.",
		Guide:  "run/failures.md#failures-with-a-store-or-a-switch", Commands: []string{seeNodes}})
	BridgeDown = vmKinds.declare("bridge-down", Meaning{Severity: warning, Status: StatusBridgeDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A host's bridge is missing, is switched off, or does not reach the LAN, or the host fails its own --check-command.",
		Remedy: "Check the bridge, the cable and the switch port of {host}.",
		Guide:  "run/failures.md#servers-that-are-half-dead", Commands: []string{seeTests, seeDoctor}})
	UplinkDown = vmKinds.declare("uplink-down", Meaning{Severity: warning, Status: StatusUplinkDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A server can't connect a routed card: it has lost its network, can't install the card's filters, or fails its own --check-command.",
		Remedy: "Run tandem doctor on {host}, and check its cable and its switch port.",
		Guide:  "run/failures.md#servers-that-are-half-dead", Commands: []string{seeTests, seeDoctor}})
	TapDown = vmKinds.declare("tap-down", Meaning{Severity: warning, Status: StatusBridgeDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "Frames between a copy and the LAN are lost.",
		Remedy: "Check the firewall and the switch port of {host}.",
		Guide:  "run/failures.md#servers-that-are-half-dead", Commands: []string{seeTests, seeDoctor}})
	ClaimFails = vmKinds.declare("claim-fails", Meaning{Severity: warning, Status: StatusNoArbiter, Affects: Failover, Message: notify.Outage,
		Means:  "A copy can't write to etcd, so it could not take over.",
		Remedy: "Check that {host} reaches etcd, with tandem doctor there.",
		Guide:  "run/failures.md#servers-that-are-half-dead", Commands: []string{seeTests, seeDoctor}})
	DiskUnreachable = vmKinds.declare("disk-unreachable", Meaning{Severity: warning, Traits: Outside, Message: notify.Outage,
		Means:  "A disk is out of reach, because its store or its host is down.",
		Remedy: "Bring that machine back.",
		Guide:  "run/failures.md#failures-with-a-store-or-a-switch", Commands: []string{seeNodes}})
)

// The VM lacks what a failover needs.
var (
	FTOff = vmKinds.declare("ft-off", Meaning{Severity: info, Status: StatusDisabled, Affects: Failover, Traits: Obvious,
		Means:  "Fault tolerance is switched off.",
		Impact: withoutBackup})
	NoArbiter = vmKinds.declare("no-arbiter", Meaning{Severity: warning, Status: StatusNoArbiter, Affects: Failover, Traits: Obvious, Message: notify.Unprotected,
		Means:  "etcd would lose its quorum with one more host, usually because the witness is down or missing.",
		Remedy: "Bring back the machine that is down, or add a witness.",
		Guide:  "run/failures.md#failures-with-two-servers-and-a-witness", Commands: []string{seeNodes}})
	NoBackup = vmKinds.declare("no-backup", Meaning{Severity: warning, Topic: client.TopicEvents, Status: StatusNeedsBackup, Affects: Failover, Traits: Obvious, Message: notify.Unprotected,
		Means:  "The VM has no backup.",
		Impact: withoutBackup,
		Remedy: "Bring back a host that is down; tandem events {vm} shows what was tried.",
		Guide:  "run/failures.md#a-server-is-down", Commands: []string{seeNodes, seeEvents, awaitProtection}})
)
