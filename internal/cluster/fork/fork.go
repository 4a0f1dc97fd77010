// SPDX-License-Identifier: Apache-2.0

// Package fork decides which history a machine is in, and whether it may start a VM.
//
// A Machine is a state machine. Each call tells it what the host sees (Sight), and returns the actions that follow. The caller
// stores Saved.Fork before each action, carries the actions out in order until one fails, and reports each outcome to Done. A Machine
// starts no goroutine, reads no clock and opens no file. Package node/forkcontroller runs it in the daemon, and test/forks runs it with
// a crash between any two actions. Package splitbrain orders the histories.
//
// # Starting a VM
//
// After each start of its member of etcd, a server boots no VM until a peer query has allowed that (MayStart). So a server that was
// away learns of a later history before it acts on old records. If no server of that history can be reached, only an operator's
// confirmation or a fence device keeps the VM from running twice.
//
// # Beginning a history
//
//  1. A server becomes the only voter only if no other server can be running its VMs (Cause). An operator must name every silent
//     machine, and none of those may give any sign of life. That can refute a confirmation but not prove it, so the operator also
//     accepts the risk.
//  2. Before that, it ends the backups that their primaries have outlived, and distrusts each copy of a disk that no replica uses.
//  3. It stores the Fork before it becomes the only voter, and forgets it only when etcd has a registry.Fork for each VM with
//     replicated disks. Its daemon does not use the records before that.
//
// By 1 there is no split brain. The records may lack the latest claims, but by 2 no VM continues from data that may be stale
// unless an operator accepts that, and by 3 a server that returns sets a newer copy aside instead of overwriting it.
//
// # Giving way
//
// A machine in an earlier history saves its records as a cluster backup, then discards its log, and only then takes the later
// history's certificate and name. So no record is lost. No crash revives the old history, because a machine without a log can only
// wait for the others, and its next peer query repeats the step. The disks are not touched.
//
// All this assumes that a machine which is confirmed to be off really is off, and that a drive keeps what was flushed to it.
package fork

import (
	"slices"
	"time"

	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/registry"
)

// Saved is all that a Machine must remember through a crash.
type Saved struct {
	Fork     *Fork    `json:"fork,omitempty"`     // that has been begun, and is not recorded yet
	Outlived []string `json:"outlived,omitempty"` // the tokens of the waiting backups whose primaries have probably gone on
}

// Cause says why a history begins. The numbers are stored.
type Cause uint8

// The causes.
const (
	ByOperator Cause = iota // an operator has confirmed that the other machines are off
	ByItself                // the other voters have lost their logs
	OnDemand                // one of two servers has to stop or start a VM that the other can't be running
	ByFence                 // a fence device has confirmed that the other of two servers is off
	ByRestore               // an operator continues from disks that are newer than the records of an only voter
	ByRollback              // an operator accepts the records of an etcd that was rolled back
)

// Fork is a history that a server begins.
type Fork struct {
	Cause   Cause     `json:"cause"`
	Off     []string  `json:"off,omitempty"`
	Above   uint64    `json:"above"` // the new generation is higher than this one
	Decided time.Time `json:"decided,omitzero"`
	// Claims are those from before this server became the only voter, by VM. They are nil if it has had a quorum all along.
	Claims map[string]registry.Claim `json:"claims,omitempty"`
	// Unfilled says that its member has no vote or no log, and that a new member has yet to get the copy of the records.
	Unfilled bool `json:"unfilled,omitempty"`
}

// Machine is one machine's part in forks. Its methods must not be called concurrently.
type Machine struct {
	saved Saved
	began time.Time

	starts       int                  // counts the starts of the member
	mayStart     bool                 // a peer query has been made since the last of them
	decision     splitbrain.Decision  // of the last peer query
	doubt        *doubt               // a decision that has to be repeated
	due          *splitbrain.Decision // waits for the member to stop
	latest       splitbrain.History   // the latest that a machine of this cluster has reported
	askedRemoved time.Time

	confirmed map[string]time.Time      // by machine: when it was confirmed to be off
	ordered   *Fork                     // waits for the member to stop
	alone     bool                      // the member is being started for saved.Fork
	waiting   map[string]time.Time      // by token: since when a backup waits for its claim
	attempts  map[string]registry.Claim // by VM: the claim that a copy was waiting for at the last fork
	unused    map[string]registry.Claim // by VM: a reservation that a fenced server has not used
}

// New returns the Machine of a daemon that starts now.
func New(now time.Time, saved Saved) *Machine {
	return &Machine{saved: saved, began: now, confirmed: map[string]time.Time{}, attempts: map[string]registry.Claim{}, unused: map[string]registry.Claim{}}
}

// Saved returns what is to be stored. Its Fork must be on the drive before the next action.
func (m *Machine) Saved() Saved { return m.saved }

// Decision returns the outcome of the last peer query.
func (m *Machine) Decision() splitbrain.Decision { return m.decision }

// MayStart reports whether a VM may boot on this server: a peer query has found no other history that runs the VM, or that has
// a better right to run it.
func (m *Machine) MayStart(vm string) bool { return m.mayStart && !m.decision.Holds(vm) }

// Hold forbids all starts until the next peer query.
func (m *Machine) Hold() { m.starts, m.mayStart = m.starts+1, false }

// Kind says what an Action does.
type Kind uint8

// The kinds. Those from NoteRemoved to Join need the member to be stopped.
const (
	EndCopy     Kind = iota // kill the copy with Token
	EndBackup               // the same, and wait until it has ended
	SaveRecords             // copy the member's records to the drive; with Fork, fail if there is no such copy
	Distrust                // mark the copies of disks as possibly stale, except those of the VMs in Keep
	Restart                 // stop the member, which the daemon then starts again

	NoteRemoved     // store whether this machine was removed, as Removed says
	AskCertificate  // get a certificate from To
	SaveBackup      // save the records as a cluster backup, and note what To lacks of them
	DiscardLog      // with To, also forget which revision this machine has seen
	TakeCertificate // store that certificate
	Follow          // use the voters of To
	Join            // the same, and take on its history

	ForgetOthers // use only this member, because the others may still form a quorum in the old history
	Fill         // give the new member the copy of the records
	BeginHistory // store the generation that Fork describes
	RecordForks  // store a registry.Fork for each VM with replicated disks, see ForksOf
	Publish      // copy the records to the drive, and answer peer queries with their history
	AdoptCA      // make this server's CA the cluster's, if only the lost servers have the key of that
	MarkDead     // record that the servers in Fork.Off are dead
	MarkDown     // end the other server's report, whose lease the restart of etcd has renewed
)

// Action is something that a Machine wants done.
type Action struct {
	Kind      Kind
	VM, Token string
	Keep      []string
	Removed   bool
	To        *splitbrain.PeerState
	Fork      *Fork

	orders, finishes bool // once it is done, Fork is ordered, or is recorded
}

// Done takes the outcome of an action.
func (m *Machine) Done(a Action, err error) {
	switch {
	case err != nil:
	case a.orders:
		m.ordered = a.Fork
	case a.finishes:
		m.saved.Fork = nil
	case a.Kind == Fill:
		filled := *a.Fork
		filled.Unfilled = false
		m.saved.Fork = &filled
	}
}

func has(actions []Action, kind Kind, vm string) bool {
	return slices.ContainsFunc(actions, func(a Action) bool { return a.Kind == kind && a.VM == vm })
}
