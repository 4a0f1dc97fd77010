// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"tandem/client"
	"tandem/internal/cluster/notify"
)

// The kinds of conditions.
const (
	// The VM and its copies.
	GuestCrashed client.ConditionKind = "guest-crashed"
	Off          client.ConditionKind = "off"
	PoweredOff   client.ConditionKind = "powered-off"
	NotRunning   client.ConditionKind = "not-running"

	// What a VM depends on.
	StoreDown       client.ConditionKind = "store-down"
	DiskDown        client.ConditionKind = "disk-down"
	DriveDown       client.ConditionKind = "drive-down"
	SwitchDown      client.ConditionKind = "switch-down"
	BridgeDown      client.ConditionKind = "bridge-down"
	UplinkDown      client.ConditionKind = "uplink-down"
	TapDown         client.ConditionKind = "tap-down"
	ClaimFails      client.ConditionKind = "claim-fails"
	DiskUnreachable client.ConditionKind = "disk-unreachable"

	// Its protection.
	FTOff     client.ConditionKind = "ft-off"
	NoArbiter client.ConditionKind = "no-arbiter"
	NoWitness client.ConditionKind = "no-witness"
	NoBackup  client.ConditionKind = "no-backup"

	// Its guest, as clients see it.
	CheckFailing     client.ConditionKind = "check-failing"
	GuestSilent      client.ConditionKind = "guest-silent"
	CutOff           client.ConditionKind = "cut-off"
	DuplicateAddress client.ConditionKind = "duplicate-address"
	CheckSilent      client.ConditionKind = "check-silent"
	CheckImpossible  client.ConditionKind = "check-impossible"
	AddressChanged   client.ConditionKind = "address-changed"
	NotRecovered     client.ConditionKind = "not-recovered"
	PathUnproven     client.ConditionKind = "path-unproven"
	TakeoverUnproven client.ConditionKind = "takeover-unproven"

	// Its routed addresses.
	AddressImmovable    client.ConditionKind = "address-immovable"
	AddressUnproven     client.ConditionKind = "address-unproven"
	AddressElsewhere    client.ConditionKind = "address-elsewhere"
	AddressAwaited      client.ConditionKind = "address-awaited"
	AddressMoving       client.ConditionKind = "address-moving"
	AddressAgentFailing client.ConditionKind = "address-agent-failing"

	// What ends by itself.
	CopyStarting   client.ConditionKind = "copy-starting"
	GuestStarting  client.ConditionKind = "guest-starting"
	BackupUntested client.ConditionKind = "backup-untested"
	GuestRetested  client.ConditionKind = "guest-retested"
	GuestNew       client.ConditionKind = "guest-new"
	GuestTested    client.ConditionKind = "guest-tested"
	BackupTested   client.ConditionKind = "backup-tested"

	// What can't be tested.
	WaitsForEtcd  client.ConditionKind = "waits-for-etcd"
	WaitsForProof client.ConditionKind = "waits-for-proof"
	NoAddress     client.ConditionKind = "no-address"
	Unchecked     client.ConditionKind = "unchecked"
	NoNetwork     client.ConditionKind = "no-network"
	Unrehearsed   client.ConditionKind = "unrehearsed"

	// What leaves a VM protected.
	CheckWarning   client.ConditionKind = "check-warning"
	AddressUnused  client.ConditionKind = "address-unused"
	SharedAddress  client.ConditionKind = "shared-address"
	FailoverSlow   client.ConditionKind = "failover-slow"
	FewBackups     client.ConditionKind = "few-backups"
	ChangePending  client.ConditionKind = "change-pending"
	Placement      client.ConditionKind = "placement"
	PrimaryStarved client.ConditionKind = "primary-starved"
	LinkLimits     client.ConditionKind = "link-limits"
	GuestFrozen    client.ConditionKind = "guest-frozen"
	GuestLowSpace  client.ConditionKind = "guest-low-space"
	FalseAlarms    client.ConditionKind = "false-alarms"
	CardUnplugged  client.ConditionKind = "card-unplugged"
	PuttingBack    client.ConditionKind = "putting-back"

	// Its data.
	DisksFilling    client.ConditionKind = "disks-filling"
	FillingFailed   client.ConditionKind = "filling-failed"
	DisksAway       client.ConditionKind = "disks-away"
	DiskSetAside    client.ConditionKind = "disk-set-aside"
	DiskDamaged     client.ConditionKind = "disk-damaged"
	DiskRepaired    client.ConditionKind = "disk-repaired"
	SnapshotFailed  client.ConditionKind = "snapshot-failed"
	ArchiveBehind   client.ConditionKind = "archive-behind"
	ArchiveUnproven client.ConditionKind = "archive-unproven"
	ArchiveAtRisk   client.ConditionKind = "archive-at-risk"
	ArchiveKey      client.ConditionKind = "archive-key"

	// The cluster.
	DaemonStarting      client.ConditionKind = "daemon-starting"
	NoQuorum            client.ConditionKind = "no-quorum"
	SplitBrain          client.ConditionKind = "split-brain"
	Removed             client.ConditionKind = "removed"
	RotationDue         client.ConditionKind = "rotation-due"
	HostDown            client.ConditionKind = "host-down"
	WitnessDown         client.ConditionKind = "witness-down"
	LinkDown            client.ConditionKind = "link-down"
	NotChecked          client.ConditionKind = "not-checked"
	LowSpace            client.ConditionKind = "low-space"
	LinkLossy           client.ConditionKind = "link-lossy"
	CAExpiring          client.ConditionKind = "ca-expiring"
	CertificateExpiring client.ConditionKind = "certificate-expiring"
	TokenExpiring       client.ConditionKind = "token-expiring"
	TargetFailing       client.ConditionKind = "target-failing"
	FenceFailing        client.ConditionKind = "fence-failing"
	Fenced              client.ConditionKind = "fenced"
	FenceUnconfirmed    client.ConditionKind = "fence-unconfirmed"
	MaintenanceEntering client.ConditionKind = "maintenance-entering"
	Maintenance         client.ConditionKind = "maintenance"
	UpgradeUnfinished   client.ConditionKind = "upgrade-unfinished"
)

const (
	info     = client.SeverityInfo
	warning  = client.SeverityWarning
	critical = client.SeverityCritical
	unknown  = client.SeverityUnknown
)

// Table has a row for each kind. Of a VM's conditions, the one in the first row decides its status.
// docs/reference/conditions.md is made from it.
var Table = []Meaning{
	{Kind: GuestCrashed, Severity: critical, Status: StatusCrashed, Affects: Guest, Traits: InGuest, Message: notify.Down, Supersedes: Probed | Transient,
		Means:  "The guest's kernel has panicked, or its watchdog has expired.",
		Remedy: "Read its last messages with tandem console {vm}, and then run tandem reset {vm}."},
	{Kind: Off, Severity: info, Status: StatusNotRunning, Affects: Guest | Failover, Traits: Obvious, Supersedes: Probed,
		Means: "The VM is off on purpose."},
	{Kind: PoweredOff, Severity: warning, Status: StatusNotRunning, Affects: Guest | Failover, Message: notify.PoweredOff, Supersedes: Probed,
		Means:  "A guest with fault tolerance or a check has powered off, and nobody asked the cluster for that.",
		Remedy: "Run tandem start {vm}, or tandem stop {vm} if it should stay off."},
	{Kind: WaitsForProof, Severity: critical, Status: StatusNotRunning, Affects: Guest | Failover, Traits: Outside, Message: notify.Down, Supersedes: Probed,
		Means:  "The primary's server is silent and holds the tie-breaker. It may have continued alone, so no other copy may.",
		Remedy: "Bring {host} back. If it is really off, tandem cluster dead {host} shows how the VM would continue, and asks."},
	{Kind: NotRunning, Severity: critical, Status: StatusNotRunning, Affects: Guest | Failover, Traits: Obvious, Message: notify.Down, Supersedes: Probed,
		Means:  "The VM should run, but no copy does.",
		Remedy: "See why with tandem events {vm}."},
	{Kind: StoreDown, Severity: warning, Status: StatusStoreDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A host can't reach a store.",
		Remedy: "Check the store's machine, and the network to it."},
	{Kind: DiskDown, Severity: warning, Status: StatusDiskDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A disk hangs, has returned an error in the last minute, or is no longer served.",
		Remedy: "Check the drives that hold it; tandem events {vm} shows the errors."},
	{Kind: DriveDown, Severity: warning, Status: StatusDriveDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A host's file system for replicated disks hangs, fails or is not mounted.",
		Remedy: "Check the drives and the free space of {host}."},
	{Kind: SwitchDown, Severity: warning, Status: StatusSwitchDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A host can't reach a tandem switch.",
		Remedy: "Check the switch's machine, and the network to it."},
	{Kind: BridgeDown, Severity: warning, Status: StatusBridgeDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A host's bridge is missing, is switched off, or does not reach the LAN.",
		Remedy: "Check the bridge, the cable and the switch port of {host}."},
	{Kind: UplinkDown, Severity: warning, Status: StatusUplinkDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "A server can't connect a routed card: it has lost its network, or can't install the card's filters.",
		Remedy: "Run tandem doctor on {host}, and check its cable and its switch port."},
	{Kind: TapDown, Severity: warning, Status: StatusBridgeDown, Affects: Failover, Traits: Outside, Message: notify.Outage,
		Means:  "Frames between a copy and the LAN are lost.",
		Remedy: "Check the firewall and the switch port of {host}."},
	{Kind: ClaimFails, Severity: warning, Status: StatusNoArbiter, Affects: Failover, Message: notify.Outage,
		Means:  "A copy can't write to etcd, so it could not take over.",
		Remedy: "Check that {host} reaches etcd, with tandem doctor there."},
	{Kind: DiskUnreachable, Severity: warning, Traits: Outside, Message: notify.Outage,
		Means:  "A disk is out of reach, because its store or its host is down.",
		Remedy: "Bring that machine back."},
	{Kind: FTOff, Severity: info, Status: StatusDisabled, Affects: Failover, Traits: Obvious,
		Means: "Fault tolerance is switched off."},
	{Kind: NoArbiter, Severity: warning, Status: StatusNoArbiter, Affects: Failover, Traits: Obvious, Message: notify.Unprotected,
		Means:  "etcd would lose its quorum with one more host, usually because the witness is down or missing.",
		Remedy: "Bring back the machine that is down, or add a witness."},
	{Kind: NoBackup, Severity: warning, Status: StatusNeedsBackup, Affects: Failover, Traits: Obvious, Message: notify.Unprotected,
		Means:  "The VM has no backup.",
		Remedy: "Bring back a host that is down; tandem events {vm} shows what was tried."},
	{Kind: CheckFailing, Severity: critical, Status: StatusServiceDown, Affects: Guest, Traits: Probed | InGuest, Message: notify.Down,
		Means:  "A check or the service port gets a wrong answer, or no longer gets one.",
		Remedy: "Look at the service in the guest with tandem console {vm}."},
	{Kind: GuestSilent, Severity: critical, Status: StatusServiceDown, Affects: Guest, Traits: Probed | InGuest, Message: notify.Down,
		Means:  "The guest no longer answers at its address.",
		Remedy: "Look at the guest with tandem console {vm}, and at its DHCP server."},
	{Kind: CutOff, Severity: critical, Status: StatusServiceDown, Affects: Guest, Traits: Probed | Outside, Message: notify.Down,
		Means:  "The guest is not reached over the LAN. It moves if the other host can serve it.",
		Remedy: "Check the firewall, the bridge or uplink, and the switch port of {host}."},
	{Kind: DuplicateAddress, Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtDuplicate, Traits: Probed | InGuest | Outside, Message: notify.Unknown,
		Means:  "Another machine answers at an address of the guest.",
		Remedy: "Give one of them another address. If this is intended, run tandem ft accept {vm}."},
	{Kind: CheckSilent, Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtPort, Traits: Probed | InGuest, Message: notify.Unknown,
		Means:  "A check or the service port has never answered, or only through a router.",
		Remedy: "Check the service and the guest's firewall. If that drops the hosts, use --check-command or run tandem ft accept {vm}."},
	{Kind: CheckImpossible, Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtPort, Traits: Probed | InGuest, Message: notify.Unknown,
		Means:  "A check could not run: no host is sure to reach this guest and no other machine, the agent does not run its command, or its secret is missing.",
		Remedy: "Give the hosts an address in the guest's subnet, or use --check-command."},
	{Kind: AddressChanged, Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtAddress, Traits: Probed | InGuest | Outside, Message: notify.Unknown,
		Means:  "The guest has a new address, or has left a VLAN.",
		Remedy: "If clients know the new address, run tandem ft accept {vm}."},
	{Kind: NotRecovered, Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtNoAddress, Traits: Probed | InGuest, Message: notify.Unknown,
		Means:  "The guest was down, and has not answered since.",
		Remedy: "Look at the guest with tandem console {vm}."},
	{Kind: PathUnproven, Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtPath, Traits: Probed | InGuest | Outside, Message: notify.Unknown,
		Means:  "The primary's host may be cut off from the guest's LAN.",
		Remedy: "Check the switch ports of both servers. If clients are served, run tandem ft accept {vm}."},
	{Kind: TakeoverUnproven, Severity: warning, Status: StatusUnproven, Affects: Failover, Doubt: client.DoubtTakeover, Message: notify.Unknown,
		Means:  "The backup's host may be cut off from the guest's LAN.",
		Remedy: "Check the switch port of {host}. If it is right, run tandem ft accept {vm}."},
	{Kind: AddressImmovable, Severity: warning, Status: StatusUnproven, Affects: Failover, Message: notify.Unprotected,
		Means:  "The agent of a routed address fails its rehearsal on a backup's server, so clients would not find the VM there.",
		Remedy: "Repair the agent or its credentials on {host}, and run tandem address test {vm}."},
	{Kind: AddressUnproven, Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtPath, Traits: Probed | Outside, Message: notify.Unknown,
		Means:  "No packets come for a routed address. The network may deliver it elsewhere, or the VM is idle and the servers' probes do not come back.",
		Remedy: "Check where the network sends {subject}. If clients are served, run tandem ft accept {vm}."},
	{Kind: AddressElsewhere, Severity: warning, Status: StatusUnproven, Affects: Failover, Doubt: client.DoubtTakeover, Message: notify.Unknown,
		Means:  "A routed address has not followed the primary, within 2 minutes with an agent or 30 seconds without. The VM depends on the server that forwards its packets.",
		Remedy: "Make the network send {subject} to the primary's server. At a provider, that takes tandem address set."},
	{Kind: AddressAwaited, Severity: warning, Status: StatusStarting, Affects: Guest, Doubt: client.DoubtPending, Traits: Probed | Outside | Transient, Message: notify.Unprotected,
		Means:  "No packets come for a routed address after a start, a move or a failover, and the network still has time to follow.",
		Remedy: "Wait."},
	{Kind: CopyStarting, Severity: warning, Status: StatusStarting, Affects: Failover, Traits: Obvious | Transient, Message: notify.Unprotected,
		Means:  "The primary or a backup is starting.",
		Remedy: "Wait, and leave its hosts alone."},
	{Kind: GuestStarting, Severity: warning, Status: StatusStarting, Affects: Guest, Doubt: client.DoubtStarting, Traits: Probed | InGuest | Transient, Message: notify.Unprotected,
		Means:  "The guest has not answered since its start, and still has time.",
		Remedy: "Wait."},
	{Kind: BackupUntested, Severity: warning, Status: StatusStarting, Affects: Failover, Doubt: client.DoubtStarting, Traits: Transient, Message: notify.Unprotected,
		Means:  "A new backup has not finished its first rehearsal.",
		Remedy: "Wait."},
	{Kind: GuestRetested, Severity: warning, Status: StatusStarting, Affects: Guest, Doubt: client.DoubtPending, Traits: Probed | InGuest | Transient, Message: notify.Unprotected,
		Means:  "The guest has to prove again that it answers, after a move, a reset or a fault.",
		Remedy: "Wait."},
	{Kind: GuestNew, Severity: warning, Affects: Guest, Doubt: client.DoubtStarting, Traits: Probed | InGuest | Transient,
		Means:  "A guest without a check has not answered yet, and has never had an address.",
		Remedy: "Wait."},
	{Kind: GuestTested, Severity: warning, Affects: Guest, Doubt: client.DoubtPending, Traits: Probed | InGuest | Transient,
		Means:  "A test of the guest has just begun, or its result has just changed.",
		Remedy: "Wait."},
	{Kind: BackupTested, Severity: warning, Affects: Failover, Doubt: client.DoubtPending, Traits: Transient,
		Means:  "The result of a backup's rehearsal has just changed.",
		Remedy: "Wait."},
	{Kind: NoWitness, Severity: info, Affects: Failover,
		Means: "The cluster has two servers and no witness, so the VM's best status is \"not protected: no witness\". Its primary holds the tie-breaker."},
	{Kind: WaitsForEtcd, Severity: warning, Affects: Guest, Doubt: client.DoubtPending, Traits: Outside, Message: notify.Down, Supersedes: Probed,
		Means:  "The copy on this host has lost the other copy, and may not continue without etcd.",
		Remedy: "Bring back a majority of the cluster's machines."},
	{Kind: NoAddress, Severity: warning, Affects: Guest, Doubt: client.DoubtNoAddress, Traits: Probed | InGuest, Message: notify.Unknown,
		Means:  "The guest has never answered, or only at a link-local address.",
		Remedy: "Check its DHCP server, or name its address with tandem set {vm} --service-address."},
	{Kind: Unchecked, Severity: warning, Affects: Guest, Doubt: client.DoubtUnasked, Traits: Probed, Message: notify.Unknown,
		Means:  "No host can ask the guest, because it is not on a bridge and has no check.",
		Remedy: "Give it a check with tandem set {vm} --check, or run tandem ft accept {vm}."},
	{Kind: NoNetwork, Severity: info, Affects: Guest, Doubt: client.DoubtUnasked, Traits: Probed,
		Means: "The guest has neither a network nor a check."},
	{Kind: Unrehearsed, Severity: warning, Affects: Failover, Doubt: client.DoubtUnrehearsed, Message: notify.Unknown,
		Means:  "A backup's rehearsals are missing, or nothing could answer its test frames.",
		Remedy: "Check the daemon on {host}. If nothing can answer it, run tandem ft accept {vm}."},
	{Kind: CheckWarning, Severity: warning, Traits: Probed, Message: notify.Attention,
		Means:  "A check with severity=warning does not pass.",
		Remedy: "Look at the service in the guest with tandem console {vm}."},
	{Kind: AddressUnused, Severity: warning, Message: notify.Attention,
		Means:  "The guest answers at only one of the two addresses of its routed card.",
		Remedy: "Turn DHCP and DHCPv6 on in the guest, or give it the address {subject} by hand."},
	{Kind: SharedAddress, Severity: warning, Traits: Outside, Message: notify.Outage,
		Means:  "Two VMs of the cluster use one address.",
		Remedy: "Give one of them another address."},
	{Kind: AddressAgentFailing, Severity: warning, Message: notify.Attention,
		Means:  "The last call of a routed address's agent has failed, and the address has not arrived since. The call is repeated.",
		Remedy: "Repair the agent or its credentials on {host}; tandem events {vm} shows the calls."},
	{Kind: AddressMoving, Severity: info,
		Means: "A routed address has not followed the primary yet. Another server forwards its packets, and must stay on."},
	{Kind: FailoverSlow, Severity: warning, Message: notify.Attention,
		Means:  "By the measured flushes, a failover would take more than four times as long as the VM's settings aim for.",
		Remedy: "Give the slow machine a faster drive, or take other work off that drive."},
	{Kind: FewBackups, Severity: warning, Message: notify.Attention,
		Means:  "The VM has fewer backups than it should have.",
		Remedy: "Bring back a host that is down, or lower --backups."},
	{Kind: ChangePending, Severity: warning, Message: notify.Attention,
		Means:  "A change of a disk, a disc, a link or the memory target is stored, and the guest is not known to have it yet.",
		Remedy: "Wait. If it lasts, check that the VM runs, and that the daemon of its primary's host does."},
	{Kind: Placement, Severity: info,
		Means: "A copy is being moved, or is not where it should be."},
	{Kind: PrimaryStarved, Severity: warning, Traits: Outside, Message: notify.Attention,
		Means:  "The primary gets less than a tenth of the CPU time that it needs.",
		Remedy: "Check the load and the memory of {host}."},
	{Kind: LinkLimits, Severity: info, Traits: Outside,
		Means:  "The guest is slowed down, because it writes faster than the link to its backup carries.",
		Remedy: "Use a faster link."},
	{Kind: GuestFrozen, Severity: warning, Traits: Outside, Message: notify.GuestFrozen,
		Means:  "The guest's agent has not confirmed a thaw after a snapshot.",
		Remedy: "Thaw its file systems in the guest, or run tandem reset {vm}."},
	{Kind: GuestLowSpace, Severity: warning, Message: notify.Attention,
		Means:  "The guest's agent reports that less than 10 % of a file system is free. This ends at 15 %.",
		Remedy: "Delete files in the guest, or enlarge its disk with tandem disk resize."},
	{Kind: FalseAlarms, Severity: warning, Message: notify.Attention,
		Means:  "Copies that were only slow have been taken for dead, so the VM runs with a longer timeout than its settings ask for. This ends after 10 calm minutes.",
		Remedy: "Take load off the servers and their network, reserve CPUs with --host-cpus, or choose a longer --failover-time."},
	{Kind: CardUnplugged, Severity: info, Traits: Outside,
		Means: "An operator has taken the link of a network card down. The guest is not reset for its checks meanwhile."},
	{Kind: PuttingBack, Severity: info, Traits: Outside,
		Means:  "Files are being put back into the guest. It is not reset for its checks meanwhile.",
		Remedy: "Follow that with tandem task list."},
	{Kind: DisksFilling, Severity: info,
		Means:  "The disks are being filled by a clone or a restore.",
		Remedy: "Follow that with tandem task list."},
	{Kind: FillingFailed, Severity: warning, Message: notify.Attention,
		Means:  "A clone or a restore has failed.",
		Remedy: "Repeat it, restore a snapshot, or delete the VM."},
	{Kind: DisksAway, Severity: info,
		Means: "No host that is up has the current copy of the replicated disks."},
	{Kind: DiskSetAside, Severity: warning, Message: notify.SetAside,
		Means:  "A copy of a disk was kept, because it may hold newer writes.",
		Remedy: "Attach it to a VM to look at it, or remove it with tandem disk delete."},
	{Kind: DiskDamaged, Severity: warning, Message: notify.DiskDamaged,
		Means:  "A verification has found sectors that it could not repair.",
		Remedy: "Run tandem disk verify {vm}, which shows how to resolve that."},
	{Kind: DiskRepaired, Severity: warning, Message: notify.DiskDamaged,
		Means:  "The last verification has repaired sectors on one host, whose drive may be failing. This ends with a verification that finds none.",
		Remedy: "Check the drives of {host}, and then run tandem disk verify {vm} again."},
	{Kind: SnapshotFailed, Severity: warning, Message: notify.SnapshotFailed,
		Means:  "The last scheduled snapshot has failed.",
		Remedy: "Remove the cause, and run tandem snapshot create {vm}."},
	{Kind: ArchiveBehind, Severity: warning, Message: notify.ArchiveBehind,
		Means:  "The archive has lagged or failed for more than a minute.",
		Remedy: "Check the archive's storage, and the network to it."},
	{Kind: ArchiveUnproven, Severity: warning, Message: notify.ArchiveUnproven,
		Means:  "The last rehearsal of a restore has failed.",
		Remedy: "Run tandem archive verify {vm} again after the next base."},
	{Kind: ArchiveAtRisk, Severity: warning, Message: notify.ArchiveAtRisk,
		Means:  "The archive has a risk, such as a second writer or a wrong clock.",
		Remedy: "See tandem info {vm}."},
	{Kind: ArchiveKey, Severity: warning, Message: notify.ArchiveKey,
		Means:  "Only the cluster is known to have the archive's key.",
		Remedy: "Keep the key elsewhere, and run tandem archive confirm {subject}."},
	{Kind: DaemonStarting, Severity: unknown, Traits: OfCluster | Transient,
		Means:  "The daemon has just started, and has not read the cluster's records yet.",
		Remedy: "Ask again in a few seconds."},
	{Kind: NoQuorum, Severity: critical, Traits: OfCluster, Message: notify.Outage,
		Means:  "This host can't use etcd, so it takes part in no failover.",
		Remedy: "Bring back a majority of the cluster's machines, or follow the second line of tandem status."},
	{Kind: SplitBrain, Severity: critical, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "Two clusters have the same VMs, and can't be joined by themselves. Neither starts a VM that the other may run.",
		Remedy: "Decide which side keeps the VMs, and stop them on the other."},
	{Kind: Removed, Severity: critical, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "This machine was removed from its cluster. It runs no VMs, and this is its last message.",
		Remedy: "Switch it off, or run tandem cluster leave --yes and join it again."},
	{Kind: HostDown, Severity: warning, Traits: OfCluster, Message: notify.Outage,
		Means:  "A server's daemon does not report.",
		Remedy: "Check that {subject} is on, and that tandem-node runs there."},
	{Kind: WitnessDown, Severity: warning, Traits: OfCluster, Message: notify.Outage,
		Means:  "A witness does not answer.",
		Remedy: "Check that {subject} is on, and that tandem-witness runs there."},
	{Kind: LinkDown, Severity: warning, Traits: OfCluster, Message: notify.Outage,
		Means:  "A network between two machines is down.",
		Remedy: "Check the cables, the switches and the firewalls."},
	{Kind: NotChecked, Severity: warning, Traits: OfCluster | Transient,
		Means:  "No host has checked a machine, a link, a store or a switch yet.",
		Remedy: "Wait."},
	{Kind: LowSpace, Severity: warning, Traits: OfCluster, Message: notify.LowSpace,
		Means:  "Less than 10 % of a file system for disks is free. This ends at 15 %.",
		Remedy: "Delete snapshots or old disks, or enlarge the file system."},
	{Kind: LinkLossy, Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A network between two machines has lost 2 % of the probes for five minutes. This ends below 0.5 %. Probes that are lost in a row count as one.",
		Remedy: "Check the cables, the switch ports and the load of that network."},
	{Kind: CAExpiring, Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "The cluster's CA expires within 180 days. After that, the machines refuse each other.",
		Remedy: "Run tandem cluster certificates rotate. The VMs keep running."},
	{Kind: CertificateExpiring, Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A machine has failed to renew its certificate, and only a quarter of the certificate's life is left.",
		Remedy: "See why in the daemon's log on {subject}, and check its clock."},
	{Kind: TokenExpiring, Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "An API token that was made for 30 days or more expires within 7 days, and no token of the same name lasts longer.",
		Remedy: "Create a token of the same name and give it to its users, or run tandem cluster token revoke {subject}."},
	{Kind: TargetFailing, Severity: warning, Traits: OfCluster, Message: notify.TargetFailing,
		Means:  "A target of notifications has refused every attempt for 30 seconds. This ends when it takes a message, or a heartbeat.",
		Remedy: "Repair the target, or correct it with tandem notify add. Then run tandem notify test {subject}."},
	{Kind: FenceFailing, Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A server's fence device fails its rehearsal or was never tested, so it is not used.",
		Remedy: "Repair the device or correct it with tandem fence set, and test a new one with tandem fence test {subject}."},
	{Kind: Fenced, Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A server is off, as its fence device has confirmed to the other server. The summary says whether tandem has switched it off.",
		Remedy: "{subject} stays off until you switch it on. Check its cables first, and then its log."},
	{Kind: FenceUnconfirmed, Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A server has told the other's fence device to switch it off, and has no proof that this has happened.",
		Remedy: "Find out whether {subject} and its fence device have power. If both do, run tandem fence test {subject} again."},
	{Kind: MaintenanceEntering, Severity: info, Traits: OfCluster,
		Means:  "A host is being evacuated, and is still needed.",
		Remedy: "Leave it on, or cancel the evacuation with tandem cluster restore {subject}."},
	{Kind: Maintenance, Severity: info, Traits: OfCluster,
		Means:  "A host is evacuated, and is safe to switch off.",
		Remedy: "Run tandem cluster restore {subject} when the work is done."},
	{Kind: RotationDue, Severity: info, Traits: OfCluster,
		Means:  "All machines are upgraded from release 0.8 or earlier, so the cluster is about to replace its CA. That ends the way back to those releases.",
		Remedy: "To keep the way back open, stop the daemon of one machine."},
	{Kind: UpgradeUnfinished, Severity: info, Traits: OfCluster,
		Means:  "Some machines run an older release than others.",
		Remedy: "Upgrade the remaining machines."},
}
