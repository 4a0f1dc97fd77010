// SPDX-License-Identifier: Apache-2.0

package condition

import "tandem/internal/cluster/notify"

// These conditions are about the cluster, its machines and its networks.
var (
	DaemonStarting = clusterKinds.declare("daemon-starting", Meaning{Severity: unknown, Traits: OfCluster | Transient,
		Means:  "The daemon has just started, and has not read the cluster's records yet.",
		Remedy: "Ask again in a few seconds."})
	NoQuorum = clusterKinds.declare("no-quorum", Meaning{Severity: critical, Traits: OfCluster, Message: notify.Outage,
		Means:    "This host can't use etcd, so it takes part in no failover.",
		Impact:   "The VMs here keep running, but a VM that loses its other copy meanwhile stops answering clients.",
		Remedy:   "Bring back a majority of the cluster's machines, or follow the second line of tandem status.",
		Variants: Variants{OnFullDrive: "Free space on the drive that holds this host's state directory. The host then rejoins its cluster by itself."},
		Guide:    "run/failures.md#the-service-is-down-and-a-server-does-not-answer", Commands: []string{seeAdvice, declareDead}})
	SplitBrain = clusterKinds.declare("split-brain", Meaning{Severity: critical, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "Two clusters have the same VMs, and can't be joined by themselves. Neither starts a VM that the other may run.",
		Remedy: "Decide which side keeps the VMs, and stop them on the other.",
		Guide:  "run/failures.md#if-the-status-says-split-brain", Commands: []string{"tandem status  # on a server of each side"}})
	Removed = clusterKinds.declare("removed", Meaning{Severity: critical, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:    "This machine was removed from its cluster. It runs no VMs, and this is its last message.",
		Remedy:   "Switch it off, or run tandem cluster leave --yes and join it again.",
		Guide:    "run/failures.md#bring-back-a-machine-that-was-restored-or-repaired",
		Commands: []string{"tandem cluster leave --yes  # here, and then join it with a new token"}})
	HostDown = clusterKinds.declare("host-down", Meaning{Severity: warning, Traits: OfCluster, Message: notify.Outage,
		Means:    "A server's daemon does not report.",
		Remedy:   "Check that {subject} is on, and that tandem-node runs there.",
		Guide:    "run/failures.md#a-server-is-down",
		Commands: []string{"journalctl -u tandem-node -p warning  # on that server, if it is on", "systemctl restart tandem-node  # there; its VMs keep running"}})
	WitnessDown = clusterKinds.declare("witness-down", Meaning{Severity: warning, Traits: OfCluster, Message: notify.Outage,
		Means:  "A witness does not answer.",
		Remedy: "Check that {subject} is on, and that tandem-witness runs there.",
		Guide:  "run/failures.md#the-witness-is-down", Commands: []string{seeNodes, "systemctl status tandem-witness  # on the witness, if it is on"}})
	LinkDown = clusterKinds.declare("link-down", Meaning{Severity: warning, Traits: OfCluster, Message: notify.Outage,
		Means:  "A network between two machines is down.",
		Remedy: "Check the cables, the switches and the firewalls.",
		Guide:  "run/failures.md#the-servers-cannot-reach-each-other", Commands: []string{seeNodes, seeDoctor}})
	NotChecked = clusterKinds.declare("not-checked", Meaning{Severity: warning, Traits: OfCluster | Transient,
		Means:  "No host has checked a machine, a link, a store or a switch yet.",
		Remedy: "Wait."})
	LowSpace = clusterKinds.declare("low-space", Meaning{Severity: warning, Traits: OfCluster, Message: notify.LowSpace,
		Means:  "Less than 10 % of a file system for disks is free. This ends at 15 %.",
		Remedy: "Delete snapshots or old disks, or enlarge the file system.",
		Guide:  "data/disks.md#watch-the-free-space", Commands: []string{seeSpace, "tandem snapshot list VM  # snapshots that you could delete"}})
	NoTunnel = clusterKinds.declare("no-tunnel", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "Two servers are up, but can't pass each other the packets of routed guests. Guests on them may not reach each other, and a move may interrupt their clients.",
		Remedy: "Let UDP port 7999 through between the servers' addresses, also in a provider's firewall.",
		Guide:  "run/cluster.md#ports", Commands: []string{"journalctl -u tandem-node  # on both servers: whether the tunnel has started"}})
	LinkLossy = clusterKinds.declare("link-lossy", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A network between two machines has lost 2 % of the probes for five minutes. This ends below 0.5 %. Probes that are lost in a row count as one.",
		Remedy: "Check the cables, the switch ports and the load of that network.",
		Guide:  "run/failures.md#the-servers-cannot-reach-each-other", Commands: []string{"ip -s link  # on both machines: the errors and drops of each interface", seeDoctor}})
)

// A credential expires, or a notification target or a fence device needs attention.
var (
	CAExpiring = clusterKinds.declare("ca-expiring", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "The cluster's CA expires within 180 days. The cluster replaces it in the last 90 days, and clients of the API then need the new ca.pem.",
		Remedy: "To choose the time yourself, run tandem cluster certificates rotate. The VMs keep running. Then give the new ca.pem to the clients of the API.",
		Guide:  "run/maintenance.md#a-certificate-or-a-token-expires", Commands: []string{seeExpiry, "tandem cluster certificates rotate  # while all machines are up"}})
	CertificateExpiring = clusterKinds.declare("certificate-expiring", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:    "A machine has failed to renew its certificate, and only a quarter of the certificate's life is left.",
		Remedy:   "See why in the daemon's log on {subject}, and check its clock.",
		Guide:    "run/maintenance.md#a-certificate-or-a-token-expires",
		Commands: []string{seeExpiry, "journalctl -u 'tandem-*' -p warning  # on that machine", seeDoctor}})
	TokenExpiring = clusterKinds.declare("token-expiring", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:    "An API token that was made for 30 days or more expires within 7 days, and no token of the same name lasts longer.",
		Remedy:   "Create a token of the same name and give it to its users, or run tandem cluster token revoke {subject}.",
		Guide:    "run/maintenance.md#a-certificate-or-a-token-expires",
		Commands: []string{"tandem cluster token list  # its name and its role", "tandem cluster token create --name NAME --role ROLE --expires 365d"}})
	TargetFailing = clusterKinds.declare("target-failing", Meaning{Severity: warning, Traits: OfCluster, Message: notify.TargetFailing,
		Means:    "A target of notifications has refused every attempt for 30 seconds. This ends when it takes a message, or a heartbeat.",
		Remedy:   "Repair the target, or correct it with tandem notify add. Then run tandem notify test {subject}.",
		Guide:    "run/notifications.md#when-a-target-takes-no-messages",
		Commands: []string{"tandem notify list  # why the last attempt has failed", "tandem notify test NAME  # after the repair"}})
	NoPulses = clusterKinds.declare("no-pulses", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "One of two servers does not hear the other on the clients' network. It could not tell a cut cable from a failure, so it uses no fence device, and tandem cluster dead may continue an outdated backup.",
		Remedy: "Let UDP port 7372 through between the servers' own addresses on that network, also in a provider's firewall.",
		Guide:  "run/two-servers.md#when-a-server-fails", Commands: []string{"tandem nodes --format json  # the addresses, as pulse_addresses"}})
	FenceFailing = clusterKinds.declare("fence-failing", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A server's fence device fails its rehearsal or was never tested, so it is not used.",
		Remedy: "Repair the device or correct it with tandem fence set, and test a new one with tandem fence test {subject}.",
		Guide:  "run/two-servers.md#add-fence-devices", Commands: []string{"tandem fence list  # why the device is not used"}})
	Fenced = clusterKinds.declare("fenced", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A server is off, as its fence device has confirmed to the other server. The summary says whether tandem has switched it off.",
		Remedy: "{subject} stays off until you switch it on. Check its cables first, and then its log.",
		Guide:  "run/two-servers.md#after-a-server-was-switched-off", Commands: []string{seeSurvivorLog, "tandem fence list"}})
	FenceUnconfirmed = clusterKinds.declare("fence-unconfirmed", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A server has told the other's fence device to switch it off, and has no proof that this has happened.",
		Remedy: "Find out whether {subject} and its fence device have power. If both do, run tandem fence test {subject} again.",
		Guide:  "run/two-servers.md#after-a-server-was-switched-off", Commands: []string{seeSurvivorLog, "tandem fence list"}})
)

// Planned work is in progress.
var (
	MaintenanceEntering = clusterKinds.declare("maintenance-entering", Meaning{Severity: info, Traits: OfCluster,
		Means:  "A host is being evacuated, and is still needed.",
		Remedy: "Leave it on, or cancel the evacuation with tandem cluster restore {subject}.",
		Guide:  "run/maintenance.md#take-a-server-out-for-maintenance", Commands: []string{restoreHost}})
	Maintenance = clusterKinds.declare("maintenance", Meaning{Severity: info, Traits: OfCluster,
		Means:  "A host is evacuated, and is safe to switch off.",
		Remedy: "Run tandem cluster restore {subject} when the work is done.",
		Guide:  "run/maintenance.md#take-a-server-out-for-maintenance", Commands: []string{restoreHost}})
	RotationDue = clusterKinds.declare("rotation-due", Meaning{Severity: info, Traits: OfCluster,
		Means:  "The cluster has the CA of release 0.8 or earlier, and replaces it once all machines have been up for ten minutes.",
		Remedy: "Keep all machines up until that is done."})
	WrongRelease = clusterKinds.declare("wrong-release", Meaning{Severity: warning, Traits: OfCluster, Message: notify.ClusterAttention,
		Means:  "A machine is up with a release that is more than one release older or newer than this one. Such a server gets no new copies, and no other daemon can start while it runs.",
		Remedy: "Install the release that the condition names, or stop the daemon on {subject}.",
		Guide:  "run/maintenance.md#skip-releases", Commands: []string{"tandem nodes  # the release of each machine"}})
	UpgradeUnfinished = clusterKinds.declare("upgrade-unfinished", Meaning{Severity: info, Traits: OfCluster,
		Means:  "Some machines run an older release than others.",
		Remedy: "Upgrade the remaining machines.",
		Guide:  "run/maintenance.md#upgrade", Commands: []string{"tandem nodes  # the release of each machine"}})
)
