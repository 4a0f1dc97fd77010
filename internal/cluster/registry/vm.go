// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"time"

	"tandem/client"
)

// Secrets are the PEM files with which a VM's replicas authenticate each other.
type Secrets struct {
	CA    []byte `json:"ca"`
	Cert  []byte `json:"cert"`
	Key   []byte `json:"key"`
	Round int    `json:"round"` // Trust.Round in which they were made
}

// Claim is the arbiter's record of a VM: the newest epoch, the token of the copy that owns it, and that copy's host.
type Claim struct {
	Epoch uint64 `json:"epoch"`
	Owner string `json:"owner"`
	Disk  uint64 `json:"disk"`
	Node  string `json:"node"`
	// Backups are the tokens of the backups that the claim kept, separated by spaces.
	Backups string `json:"backups,omitempty"`
	// Reserved is the tie-breaker: the next epoch belongs to the same owner, which may have entered it without telling etcd.
	// No copy can claim that epoch here. Package tiebreak has the rules.
	Reserved bool `json:"reserved,omitempty"`
}

// State records what the daemons have done to carry out the planner's actions for a VM.
type State struct {
	Epoch    uint64   `json:"epoch"`    // of the last start
	Revision int64    `json:"revision"` // of the desired state that was acted upon
	Version  uint32   `json:"version"`  // of the machine that was booted
	CPUs     int      `json:"cpus"`
	Memory   int64    `json:"memory"`
	CPUModel string   `json:"cpu_model,omitempty"` // that it was booted with, on KVM
	Backup   *Backup  `json:"backup,omitempty"`
	More     []Backup `json:"more_backups,omitempty"` // the orders after Backup; see Orders
	Failures int      `json:"failures,omitempty"`
	FailedAt int64    `json:"failed_at,omitempty"` // Unix time
	FailedOn string   `json:"failed_on,omitempty"`
	Laggards int      `json:"laggards,omitempty"` // backups that were dropped recently because they held the primary back
	Alarms   Alarms   `json:"alarms,omitzero"`

	// The host that did the last start, and its Alive.Boot then.
	StartedOn string `json:"started_on,omitempty"`
	StartedIn string `json:"started_in,omitempty"`
	StartedAt int64  `json:"started_at,omitempty"` // Unix time
}

// Backup is a host's order to run a backup. The owner of the epoch gives it.
type Backup struct {
	Host  string `json:"host"`
	Token string `json:"token"`           // the token that the backup's process will have
	Owner string `json:"owner"`           // the primary's token
	Epoch uint64 `json:"epoch"`           // the primary's
	Dial  string `json:"dial"`            // the primary's address
	Since int64  `json:"since"`           // Unix time
	Ready bool   `json:"ready,omitempty"` // it was protected at some time
	Over  string `json:"over,omitempty"`  // why the order was given up
	Swap  bool   `json:"swap,omitempty"`  // it takes over once it can

	Additional bool `json:"additional,omitempty"` // it joins beside the backups that are there
	Reached    bool `json:"reached,omitempty"`    // a primary with several backups has listed it
	Lagged     bool `json:"lagged,omitempty"`     // the order was given up because the backup held the primary back
}

// Copy is a replica's process, as its node sees it.
type Copy struct {
	Token string `json:"token"`
	Role  string `json:"role"`  // that it was started in
	Epoch uint64 `json:"epoch"` // that it claims, or would claim
	State string `json:"state"` // of package ft; empty: not known yet
	// Timeout is the timeout that the copy runs with. It is 0 for a copy that can't change it.
	Timeout time.Duration `json:"timeout_ns,omitempty"`
	// Survived is the last epoch that was claimed against a copy on this host which was still running.
	Survived uint64 `json:"survived,omitempty"`

	Address     string `json:"address"`
	PID         int    `json:"pid"`
	Alive       bool   `json:"alive"`
	End         string `json:"end,omitempty"` // off, halted, failed or killed
	Why         string `json:"why,omitempty"`
	Cause       string `json:"cause,omitempty"`           // of its end, as package ft names it
	LastEntry   uint64 `json:"last_entry,omitempty"`      // of the log, if the VM has ended in order
	Progress    int    `json:"progress,omitempty"`        // of a clone that it sends, per mille
	Guest       string `json:"guest,omitempty"`           // IPv4 address that the guest was seen to use
	Program     string `json:"program,omitempty"`         // the version of its program
	Machine     uint32 `json:"machine_version,omitempty"` // that it runs
	Trouble     string `json:"trouble,omitempty"`         // the current error of a disk
	TroubleSlot int    `json:"trouble_slot,omitempty"`    // that disk's slot plus one; see TroubledSlot
	DiskFull    bool   `json:"disk_full,omitempty"`       // the VM is paused until there is space for that disk
	Unasked     bool   `json:"unasked,omitempty"`         // its guest has powered off, and nobody had asked the cluster for that
	Crash       string `json:"crash,omitempty"`           // why its guest is down
	PowerOns    uint64 `json:"power_ons,omitempty"`       // it changes with every reset of its guest
	Rehearses   bool   `json:"rehearses,omitempty"`       // always set; only release 0.11 reads it
	LinkLimits  bool   `json:"link_limits,omitempty"`     // its guest writes faster than the link carries checkpoints
	CPU         string `json:"cpu,omitempty"`             // short or starved, if it lacks CPU time
	CPUKnown    bool   `json:"cpu_known,omitempty"`       // CPU is a verdict; set only while its VM has the warning primary-starved

	Agent       *client.GuestInfo `json:"agent,omitempty"`        // never changed in place, so that copies can be compared
	GuestFrozen bool              `json:"guest_frozen,omitempty"` // its agent has not confirmed a thaw in time

	Regrouping bool `json:"regrouping,omitempty"` // as a primary, it is dropping a backup or waits for one to reconnect

	// Bytes of the disks that a primary has resynchronized for a new backup, and that are left.
	Resynced   uint64 `json:"resynced,omitempty"`
	ResyncLeft uint64 `json:"resync_left,omitempty"`
}

// TroubledSlot returns the slot of the disk that Trouble is about, or -1.
func (c Copy) TroubledSlot() int {
	return c.TroubleSlot - 1
}
