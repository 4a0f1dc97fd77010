// SPDX-License-Identifier: Apache-2.0

// Package report has the names with which a replica tells its daemon what happens. The daemon needs them without the machine.
package report

// EventKind is the kind of a replica.Event.
type EventKind string

// The kinds of events.
const (
	StateChanged    EventKind = "state"
	FollowerChanged EventKind = "follower" // one of several backups, or a passive follower
	CloneBegan      EventKind = "clone-began"
	CloneRound      EventKind = "clone-round"
	CloneFrozen     EventKind = "clone-frozen"
	CloneSent       EventKind = "clone-sent"
	WentLive        EventKind = "live"
	Restarted       EventKind = "restarted"
	Drain           EventKind = "drain"
	Trouble         EventKind = "trouble"
	Diverged        EventKind = "diverged" // this copy differs from its log
	Operated        EventKind = "operation"
	GuestExit       EventKind = "exit"
	Crashed         EventKind = "crash"
	Rebooted        EventKind = "rebooted"     // at the guest's own request
	RebootLoop      EventKind = "reboot-loop"  // instead of Rebooted
	GuestFrozen     EventKind = "guest-frozen" // its file systems, long after a snapshot
	UnknownMSR      EventKind = "unknown-msr"
	DiskFailed      EventKind = "disk-error"
	ResyncBegan     EventKind = "resync-began"
	ResyncRound     EventKind = "resync"
	ResyncEnded     EventKind = "resync-ended"
	BackupDropped   EventKind = "backup-dropped" // because it held the primary back
	VerifyBegan     EventKind = "verify-began"
	VerifyEnded     EventKind = "verify-ended"
	DiskDamaged     EventKind = "disk-damaged" // a verification has ended, and has found damage
)

// MovePhase is how far the move of a disk is.
type MovePhase string

// The phases of a move, in their order.
const (
	NotMoving MovePhase = ""
	Opening   MovePhase = "opening"
	Copying   MovePhase = "copying"
	Noting    MovePhase = "noting"
	BothDisks MovePhase = "both" // until SettleDisk
	Settling  MovePhase = "settling"
	Ending    MovePhase = "ending" // the old or the new disk answers what it was asked last
)
