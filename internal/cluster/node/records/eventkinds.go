// SPDX-License-Identifier: Apache-2.0

package records

import (
	"slices"

	"tandem/client"
	"tandem/internal/core/replica/report"
)

// EventKind is a kind of event that the cluster keeps.
type EventKind struct {
	Name  report.EventKind
	Means string
}

// DaemonEvents are the kinds that daemons write. docs/reference/metrics.md is made from them and from CopyEvents.
var DaemonEvents = []EventKind{
	{"asked", "Somebody has asked for a change. The text names the token, if one was used."},
	{"action", "The cluster has decided to start, clone, move or stop a copy, for the reason that the text gives."},
	{"outcome", "Such an action has ended, or a backup was gained or lost."},
	{"process", "The process of a copy has started or ended."},
	{"moved", "A live migration or the move of a backup has ended."},
	{"disks", "The VM's disks were filled, restored or copied to another host."},
	{KindTieBreaker, "A primary has gained, used or lost the right to continue alone."},
	{KindFenced, "A server is being switched off through its fence device, or something has come of that."},
	{KindAddress, "A server calls the agent of a routed address, that call has ended, or the address has arrived."},
	{KindRejoined, "A server has given up its own records, because the cluster had gone on without it. The text says where they are saved."},
	{KindRotation, "The cluster gets a new CA, or is about to."},
	{KindSetAside, "A copy of a disk may have writes that the VM lacks, so it was kept under another name."},
	{"archive", "The rehearsal of a restore has ended."},
	{KindRepaired, "A tap device or a route had been changed, and the daemon has put it back."},
	{client.EventOutage, "A host, link, store, switch or bridge has failed."},
	{client.EventRecovered, "It works again."},
	{report.Trouble, "Something has failed, and the text says what."},
}

// CopyEvents are the kinds that a daemon takes over from its copies. The others stay in the copy's events.jsonl.
var CopyEvents = []EventKind{
	{report.StateChanged, "A copy has changed its state, for example from Syncing to Protected."},
	{report.FollowerChanged, "One of several backups has changed its state."},
	{report.WentLive, "A backup has taken over."},
	{report.BackupDropped, "The primary has dropped a backup that held it back."},
	{report.Diverged, "A copy has differed from the log, and was discarded."},
	{report.Restarted, "The VM has booted again, because it has another kernel or its backup had diverged."},
	{report.Operated, "A copy has carried out an order, such as changing a disc or moving a disk."},
	{report.GuestExit, "The guest has powered off."},
	{report.Rebooted, "The guest has rebooted by itself."},
	{report.RebootLoop, "The guest keeps rebooting."},
	{report.Crashed, "The guest's kernel has panicked, or its watchdog has expired."},
	{report.GuestFrozen, "The guest's file systems are still frozen, long after a snapshot."},
	{report.UnknownMSR, "The guest has used a model-specific register that its vCPUs lack."},
	{report.DiskFailed, "A disk has failed a request, or does not answer."},
	{report.ResyncBegan, "A backup's copy of a replicated disk is being brought up to date."},
	{report.ResyncEnded, "That copy is up to date."},
	{report.VerifyBegan, "A verification of the replicated disks has begun."},
	{report.VerifyEnded, "It has ended, and has found no damage."},
	{report.DiskDamaged, "It has ended, and has found damage."},
	{report.Trouble, "Something has failed in a copy, and the text says what."},
}

// IsKept reports whether the cluster keeps a copy's events of this kind.
func IsKept(kind string) bool {
	return slices.ContainsFunc(CopyEvents, func(k EventKind) bool { return string(k.Name) == kind })
}
