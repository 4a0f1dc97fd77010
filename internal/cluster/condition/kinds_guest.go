// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"tandem/client"
	"tandem/internal/cluster/notify"
)

// Clients are not served.
var (
	CheckFailing = guestKinds.declare("check-failing", Meaning{
		Severity: critical, Topic: client.TopicConsole, Status: StatusServiceDown, Affects: Guest, Traits: Probed | InGuest | OfCheck, Message: notify.Down,
		Means:  "A check or the service port gets a wrong answer, or no longer gets one.",
		Remedy: "Look at the service in the guest with tandem console {vm}.",
		Guide:  "run/monitoring.md#check-the-service", Commands: []string{seeTests, seeConsole, resetIfHung}})
	GuestSilent = guestKinds.declare("guest-silent", Meaning{Severity: critical, Topic: client.TopicConsole, Status: StatusServiceDown, Affects: Guest, Traits: Probed | InGuest, Message: notify.Down,
		Means:    "The guest no longer answers at its address.",
		Remedy:   "Look at the guest with tandem console {vm}, and at its DHCP server.",
		Variants: Variants{OnRoutedCard: useRoutedAddress, WithoutLink: plugIn},
		Guide:    "run/monitoring.md#check-the-service", Commands: []string{seeTests, seeConsole, resetIfHung}})
	CutOff = guestKinds.declare("cut-off", Meaning{Severity: critical, Status: StatusServiceDown, Affects: Guest, Traits: Probed | Outside, Message: notify.Down,
		Means:  "The guest is not reached over the LAN. It moves if the other host can serve it.",
		Remedy: "Check the firewall, the bridge or uplink, and the switch port of {host}.",
		Variants: Variants{
			OnRoutedCard:  "Check where the network sends {subject}, and with BGP the routing daemon on {primary}.",
			OnPrivateCard: checkTunnel,
			WithoutDaemon: "Start the daemon on {host}. The guest may well be running, and keeps its connections.",
			WithAgent:     "A provider may take a minute. If it takes longer, check the agent's parameters on {primary}; tandem events {vm} shows its calls."},
		Guide: "run/failures.md#servers-that-are-half-dead", Commands: []string{seeTests, seeDoctor}})
)

// A test of the guest or its network fails, and clients may be affected now or after a failover.
var (
	DuplicateAddress = guestKinds.declare("duplicate-address", Meaning{
		Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtDuplicate, Traits: Probed | InGuest | Outside | ClientPath, Message: notify.Unknown,
		Means:  "Another machine answers at an address of the guest.",
		Remedy: "Give one of them another address. If this is intended, run tandem ft accept {vm}.",
		Guide:  "run/monitoring.md#accept-a-vm-that-is-unproven", Commands: []string{seeTests, accept}})
	CheckSilent = guestKinds.declare("check-silent", Meaning{
		Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtPort, Traits: Probed | InGuest | OfCheck, Message: notify.Unknown,
		Means:  "A check or the service port has never answered, or only through a router.",
		Remedy: "Check the service and the guest's firewall. If that drops the hosts, check from inside with tandem set {vm} --check-command, or run tandem ft accept {vm}.",
		Guide:  "run/monitoring.md#check-the-service", Commands: []string{seeTests, addCommandCheck, accept}})
	CheckImpossible = guestKinds.declare("check-impossible", Meaning{
		Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtPort, Traits: Probed | InGuest | OfCheck, Message: notify.Unknown,
		Means:    "A check could not run: no host is sure to reach this guest and no other machine, the agent does not run its command, or its secret is missing.",
		Remedy:   "Give the hosts an address in the guest's subnet, or check from inside with tandem set {vm} --check-command.",
		Variants: Variants{CommandNotRun: repairCommand},
		Guide:    "run/monitoring.md#check-the-service", Commands: []string{seeTests, addCommandCheck, accept}})
	AddressChanged = guestKinds.declare("address-changed", Meaning{
		Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtAddress, Traits: Probed | InGuest | Outside | ClientPath | Acceptable, Message: notify.Unknown,
		Means:  "The guest has a new address, or has left a VLAN.",
		Remedy: "If clients know the new address, run tandem ft accept {vm}.",
		Guide:  "run/monitoring.md#accept-a-vm-that-is-unproven", Commands: []string{seeTests, accept}})
	NotRecovered = guestKinds.declare("not-recovered", Meaning{
		Severity: warning, Topic: client.TopicConsole, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtNoAddress, Traits: Probed | InGuest, Message: notify.Unknown,
		Means:  "The guest was down, and has not answered since.",
		Remedy: "Look at the guest with tandem console {vm}.",
		Guide:  "run/monitoring.md#check-the-service", Commands: []string{seeTests, seeConsole, resetIfHung}})
	PathUnproven = guestKinds.declare("path-unproven", Meaning{
		Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtPath, Traits: Probed | InGuest | Outside | ClientPath, Message: notify.Unknown,
		Means:  "The primary's host may be cut off from the guest's LAN.",
		Remedy: "Check the switch ports of both servers. If clients are served, run tandem ft accept {vm}.",
		Variants: Variants{OnPrivateCard: checkTunnel,
			OnRoutedCard: "Check that router, and its ARP entry for the guest. If clients are served, run tandem ft accept {vm}."},
		Guide: "run/monitoring.md#accept-a-vm-that-is-unproven", Commands: []string{seeTests, accept}})
	TakeoverUnproven = guestKinds.declare("takeover-unproven", Meaning{
		Severity: warning, Status: StatusUnproven, Affects: Failover, Doubt: client.DoubtTakeover, Message: notify.Unknown,
		Means:    "The backup's host may be cut off from the guest's LAN.",
		Remedy:   "Check the switch port of {host}. If it is right, run tandem ft accept {vm}.",
		Variants: Variants{OnPrivateCard: checkTunnel},
		Guide:    "run/monitoring.md#accept-a-vm-that-is-unproven", Commands: []string{seeTests, accept}})
	AddressImmovable = guestKinds.declare("address-immovable", Meaning{Severity: warning, Status: StatusUnproven, Affects: Failover, Message: notify.Unprotected,
		Means:  "The agent of a routed address fails its rehearsal on a backup's server, so clients would not find the VM there.",
		Remedy: "Repair the agent or its credentials on {host}, and run tandem address test {vm}.",
		Guide:  "run/provider.md#when-the-agent-fails", Commands: []string{testAgent, seeEvents}})
	AddressUnproven = guestKinds.declare("address-unproven", Meaning{
		Severity: warning, Status: StatusUnproven, Affects: Guest, Doubt: client.DoubtPath, Traits: Probed | Outside | ClientPath, Message: notify.Unknown,
		Means:  "No packets come for a routed address. The network may deliver it elsewhere, or the VM is idle and the servers' probes do not come back.",
		Remedy: "Check where the network sends {subject}. If clients are served, run tandem ft accept {vm}.",
		Guide:  "run/provider.md#see-where-an-address-arrives", Commands: []string{seeArrivals, seeEvents, accept}})
	AddressElsewhere = guestKinds.declare("address-elsewhere", Meaning{
		Severity: warning, Status: StatusUnproven, Affects: Failover, Doubt: client.DoubtTakeover, Message: notify.Unknown,
		Means:    "A routed address has not followed the primary, within 2 minutes with an agent or 30 seconds without. The VM depends on the server that forwards its packets.",
		Remedy:   "Make the network send {subject} to the primary's server. At a provider, that takes tandem address set.",
		Variants: Variants{WithAgent: "Check the parameters that the agent has on {primary}; tandem events {vm} shows its calls."},
		Guide:    "run/provider.md#see-where-an-address-arrives", Commands: []string{seeArrivals, seeEvents, accept}})
)

// These conditions end by themselves.
var (
	AddressAwaited = guestKinds.declare("address-awaited", Meaning{
		Severity: warning, Status: StatusStarting, Affects: Guest, Doubt: client.DoubtPending, Traits: Probed | Outside | Transient | ClientPath, Message: notify.Unprotected,
		Means:  "No packets come for a routed address after a start, a move or a failover, and the network still has time to follow.",
		Remedy: "Wait."})
	CopyStarting = guestKinds.declare("copy-starting", Meaning{
		Severity: warning, Status: StatusStarting, Affects: Failover, Traits: Obvious | Transient, Message: notify.Unprotected,
		Means:  "The primary or a backup is starting.",
		Remedy: "Wait, and leave its hosts alone."})
	GuestStarting = guestKinds.declare("guest-starting", Meaning{
		Severity: warning, Status: StatusStarting, Affects: Guest, Doubt: client.DoubtStarting, Traits: Probed | InGuest | Transient, Message: notify.Unprotected,
		Means:  "The guest has not answered since its start, and still has time.",
		Remedy: "Wait."})
	BackupUntested = guestKinds.declare("backup-untested", Meaning{
		Severity: warning, Status: StatusStarting, Affects: Failover, Doubt: client.DoubtStarting, Traits: Transient, Message: notify.Unprotected,
		Means:  "A new backup has not finished its first rehearsal.",
		Remedy: "Wait."})
	GuestRetested = guestKinds.declare("guest-retested", Meaning{
		Severity: warning, Status: StatusStarting, Affects: Guest, Doubt: client.DoubtPending, Traits: Probed | InGuest | Transient, Message: notify.Unprotected,
		Means:  "The guest has to prove again that it answers, after a move, a reset or a fault.",
		Remedy: "Wait."})
	GuestNew = guestKinds.declare("guest-new", Meaning{Severity: warning, Affects: Guest, Doubt: client.DoubtStarting, Traits: Probed | InGuest | Transient,
		Means:  "A guest without a check has not answered yet, and has never had an address.",
		Remedy: "Wait."})
	GuestTested = guestKinds.declare("guest-tested", Meaning{Severity: warning, Affects: Guest, Doubt: client.DoubtPending, Traits: Probed | InGuest | Transient,
		Means:  "A test of the guest has just begun, or its result has just changed.",
		Remedy: "Wait."})
	BackupTested = guestKinds.declare("backup-tested", Meaning{Severity: warning, Affects: Failover, Doubt: client.DoubtPending, Traits: Transient,
		Means:  "The result of a backup's rehearsal has just changed.",
		Remedy: "Wait."})
)

// A failover needs an operator or etcd.
var (
	NoWitness = guestKinds.declare("no-witness", Meaning{Severity: info, Affects: Failover,
		Means: "The cluster has two servers and no witness, so the VM's best status is \"not protected: no witness\". Its primary holds the tie-breaker."})
	WaitsForEtcd = guestKinds.declare("waits-for-etcd", Meaning{
		Severity: warning, Affects: Guest, Doubt: client.DoubtPending, Traits: Outside, Message: notify.Down, Supersedes: Probed,
		Means:  "The copy on this host has lost the other copy, and may not continue without etcd.",
		Remedy: "Bring back a majority of the cluster's machines.",
		Guide:  "run/failures.md#the-service-is-down-and-a-server-does-not-answer", Commands: []string{seeAdvice, declareDead}})
)

// A test can't be made.
var (
	NoAddress = guestKinds.declare("no-address", Meaning{Severity: warning, Affects: Guest, Doubt: client.DoubtNoAddress, Traits: Probed | InGuest, Message: notify.Unknown,
		Means:    "The guest has never answered, or only at a link-local address.",
		Remedy:   "Check its DHCP server, or name its address with tandem set {vm} --service-address.",
		Variants: Variants{OnRoutedCard: useRoutedAddress},
		Guide:    "run/network.md#the-guests-address", Commands: []string{seeAddresses, seeConsole}})
	Unchecked = guestKinds.declare("unchecked", Meaning{Severity: warning, Affects: Guest, Doubt: client.DoubtUnasked, Traits: Probed, Message: notify.Unknown,
		Means:  "No host can ask the guest, because it is not on a bridge and has no check.",
		Remedy: "Give it a check with tandem set {vm} --check, or run tandem ft accept {vm}.",
		Guide:  "run/monitoring.md#check-the-service", Commands: []string{seeTests, addCommandCheck, accept}})
	NoNetwork = guestKinds.declare("no-network", Meaning{Severity: info, Affects: Guest, Doubt: client.DoubtUnasked, Traits: Probed,
		Means: "The guest has neither a network nor a check."})
	Unrehearsed = guestKinds.declare("unrehearsed", Meaning{Severity: warning, Affects: Failover, Doubt: client.DoubtUnrehearsed, Message: notify.Unknown,
		Means:    "A backup's rehearsals are missing, or nothing could answer its test frames.",
		Remedy:   "Check the daemon on {host}. If nothing can answer it, run tandem ft accept {vm}.",
		Variants: Variants{OnRoutedCard: "At a provider, run tandem address set. With BGP, test a failover, and then run tandem ft accept {vm}."},
		Guide:    "run/monitoring.md#accept-a-vm-that-is-unproven", Commands: []string{seeTests, accept}})
)

const checkTunnel = "Check that the servers reach each other at UDP port 7999, and that each server's firewall admits answers on the devices tandem-*."
