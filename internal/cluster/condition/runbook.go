// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"slices"

	"tandem/client"
)

// Runbook is what to type for some kinds of condition, beyond their remedy.
type Runbook struct {
	kinds    kinds
	Commands []string // each with a comment; VM and HOST stand for those in the condition's ID
	Guide    string   // the page and section in docs/guide
}

type kinds []client.ConditionKind

// Runbook returns that of a kind. It is empty for one that needs no action.
func (m Meaning) Runbook() Runbook {
	for _, r := range runbooks {
		if slices.Contains(r.kinds, m.Kind) {
			return r
		}
	}
	return Runbook{}
}

const (
	seeEvents  = "tandem events VM  # what has happened, and what tandem has tried"
	seeTests   = "tandem ft status VM  # which test fails, and on which server"
	seeNodes   = "tandem nodes  # which machines, links, stores and switches are down"
	seeConsole = "tandem console VM  # log in to the guest; Ctrl-A x leaves"
	seeDoctor  = "tandem doctor  # on that server"
	seeSpace   = "tandem disk list  # what takes the space"
	seeInfo    = "tandem info VM  # its settings, and the details of the problem"
	seeExpiry  = "tandem cluster certificates  # when each one expires"
	accept     = "tandem ft accept VM  # only if you know that clients are served"
)

var runbooks = []Runbook{
	{kinds{GuestCrashed}, []string{"tandem console VM  # its last messages; Ctrl-A x leaves", "tandem reset VM  # boot it again"}, "operations.md#when-a-guest-crashes"},
	{kinds{PoweredOff}, []string{seeEvents, "tandem start VM  # boot it again"}, "monitoring.md#reboot-or-start-a-guest-automatically"},
	{kinds{NotRunning, DisksAway}, []string{"tandem ft status VM  # what it waits for", seeEvents}, "operations.md#all-machines-have-lost-power"},
	{kinds{StoreDown, SwitchDown, DiskUnreachable}, []string{seeNodes}, "operations.md#failures-with-a-store-or-a-switch"},
	{kinds{DiskDown, DriveDown}, []string{seeEvents, "dmesg  # on that server: the errors of its drives", seeSpace}, "operations.md#a-servers-disk-is-full-or-failing"},
	{kinds{BridgeDown, UplinkDown, TapDown, CutOff, ClaimFails}, []string{seeTests, seeDoctor}, "operations.md#servers-that-are-half-dead"},
	{kinds{PrimaryStarved}, []string{"top  # on that server: what uses its CPUs and its memory"}, "operations.md#servers-that-are-half-dead"},
	{kinds{FailoverSlow}, []string{"tandem ft status VM  # which machine is slow", seeDoctor}, "fast-failover.md#see-how-long-it-would-take"},
	{kinds{NoArbiter}, []string{seeNodes}, "operations.md#failures-with-two-servers-and-a-witness"},
	{kinds{FenceFailing}, []string{"tandem fence list  # why the device is not used"}, "two-servers.md#add-fence-devices"},
	{kinds{Fenced, FenceUnconfirmed}, []string{"journalctl -u tandem-node -p warning  # on the server that is on", "tandem fence list"}, "two-servers.md#after-a-server-was-switched-off"},
	{kinds{AddressImmovable, AddressAgentFailing}, []string{"tandem address test VM  # rehearse the agent on all servers", seeEvents}, "provider.md#when-the-agent-fails"},
	{kinds{AddressUnproven, AddressElsewhere}, []string{"tandem address list  # where each address arrives", seeEvents, accept}, "provider.md#see-where-an-address-arrives"},
	{kinds{WitnessDown}, []string{seeNodes, "systemctl status tandem-witness  # on the witness, if it is on"}, "operations.md#the-witness-is-down"},
	{kinds{NoBackup, FewBackups}, []string{seeNodes, seeEvents, "tandem ft status VM --wait 10m  # after the repair: wait until it is protected"},
		"operations.md#a-server-is-down"},
	{kinds{HostDown}, []string{"journalctl -u tandem-node -p warning  # on that server, if it is on", "systemctl restart tandem-node  # there; its VMs keep running"},
		"operations.md#a-server-is-down"},
	{kinds{LinkDown}, []string{seeNodes, seeDoctor}, "operations.md#the-servers-cannot-reach-each-other"},
	{kinds{NoQuorum, WaitsForEtcd, WaitsForProof}, []string{"tandem status  # its second line says what to do",
		"tandem cluster dead HOST...  # only if those machines are really off; it shows what would happen, and asks"}, "emergency.md"},
	{kinds{SplitBrain}, []string{"tandem status  # on a server of each side"}, "emergency.md#if-the-status-says-split-brain"},
	{kinds{Removed}, []string{"tandem cluster leave --yes  # here, and then join it with a new token"}, "operations.md#bring-back-a-machine-that-was-restored-or-repaired"},
	{kinds{CheckFailing, CheckWarning, GuestSilent, NotRecovered}, []string{seeTests, seeConsole, "tandem reset VM  # if the guest hangs"}, "monitoring.md#check-the-service"},
	{kinds{CheckSilent, CheckImpossible, Unchecked}, []string{seeTests, "tandem set VM --check-command COMMAND  # a check that needs no network", accept},
		"monitoring.md#check-the-service"},
	{kinds{DuplicateAddress, AddressChanged, PathUnproven, TakeoverUnproven, Unrehearsed}, []string{seeTests, accept}, "monitoring.md#accept-a-vm-that-is-unproven"},
	{kinds{AddressUnused}, []string{seeConsole}, "routed.md#if-the-guest-cant-be-reached"},
	{kinds{NoAddress, SharedAddress}, []string{"tandem list  # the addresses that the guests use", seeConsole}, "network.md#the-guests-address"},
	{kinds{ChangePending}, []string{seeInfo, seeNodes}, "tasks.md#continue-after-a-crash"},
	{kinds{DisksFilling, FillingFailed}, []string{"tandem task list  # its progress, or its error"}, "tasks.md#see-what-is-running"},
	{kinds{GuestLowSpace}, []string{seeInfo, "tandem disk resize VM 0 40G  # the disk's number and its new size"}, "storage.md#add-remove-or-enlarge-a-disk"},
	{kinds{FalseAlarms}, []string{seeEvents, "tandem set VM --failover-time 500ms  # also while it runs"}, "fast-failover.md#false-alarms"},
	{kinds{GuestFrozen}, []string{seeConsole, "fsfreeze --unfreeze /  # in the guest, for each file system"}, "agent.md#a-guest-that-stays-frozen"},
	{kinds{DiskSetAside}, []string{"tandem disk list  # the copy that was kept"}, "replicated-disks.md#if-the-current-copy-is-lost"},
	{kinds{DiskDamaged}, []string{"tandem disk verify VM  # the sectors, and how to resolve them"}, "replicated-disks.md#damaged-data"},
	{kinds{DiskRepaired}, []string{"dmesg  # on that server: the errors of its drives", "tandem disk verify VM  # after the repair"}, "replicated-disks.md#damaged-data"},
	{kinds{LowSpace}, []string{seeSpace, "tandem snapshot list VM  # snapshots that you could delete"}, "replicated-disks.md#watch-the-free-space"},
	{kinds{SnapshotFailed}, []string{seeEvents, "tandem snapshot create VM  # after the repair"}, "snapshots.md#take-a-snapshot"},
	{kinds{ArchiveBehind, ArchiveAtRisk}, []string{seeInfo, "tandem archive history VM  # what can be restored"}, "archive.md#see-how-far-you-can-go-back"},
	{kinds{ArchiveUnproven}, []string{seeEvents, "tandem archive verify VM  # rehearse a restore again"}, "archive.md#test-that-a-restore-works"},
	{kinds{ArchiveKey}, []string{"tandem archive confirm NAME  # asks for your copy of the key"}, "archive.md#set-up-an-archive"},
	{kinds{LinkLossy}, []string{"ip -s link  # on both machines: the errors and drops of each interface", seeDoctor}, "operations.md#a-link-loses-packets"},
	{kinds{CAExpiring}, []string{seeExpiry, "tandem cluster certificates rotate  # while all machines are up"}, "operations.md#a-certificate-or-a-token-expires"},
	{kinds{CertificateExpiring}, []string{seeExpiry, "journalctl -u 'tandem-*' -p warning  # on that machine", seeDoctor}, "operations.md#a-certificate-or-a-token-expires"},
	{kinds{TokenExpiring}, []string{"tandem cluster token list  # its name and its role", "tandem cluster token create --name NAME --role ROLE --expires 365d"},
		"operations.md#a-certificate-or-a-token-expires"},
	{kinds{TargetFailing}, []string{"tandem notify list  # why the last attempt has failed", "tandem notify test NAME  # after the repair"},
		"notifications.md#when-a-target-takes-no-messages"},
	{kinds{MaintenanceEntering, Maintenance}, []string{"tandem cluster restore HOST  # put it back into service"}, "operations.md#take-a-server-out-for-maintenance"},
	{kinds{UpgradeUnfinished}, []string{"tandem nodes  # the release of each machine"}, "upgrades.md#1-upgrade-each-machine"},
}
