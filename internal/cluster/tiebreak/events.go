// SPDX-License-Identifier: Apache-2.0

package tiebreak

import (
	"slices"

	"tandem/internal/cluster/registry"
)

// Sight is what a server sees without etcd.
type Sight struct {
	First  bool   // this server's name sorts before the other server's
	Device Device // of the other server
	Copies []Copy // on this host

	Looked      Time // when the oldest report of a copy was made
	Echo        Time // when the other server has last given a sign of life on the clients' network
	Served      Time // when this host has last reached what its VMs depend on, such as the LAN
	ServedEvery Time // the usual time between two such successes, if that is more than a second
}

// Copy is a primary or a backup on this host.
type Copy struct {
	VM, Token   string
	State       State
	Epoch       uint64
	PeerTimeout Time // the longest time that it waits before it gives up its peer
	Yields      bool // by the last records that its host has seen, even before this daemon, another copy holds the tie-breaker
	LeftBehind  bool // see NoteLeftBehind
}

// State is what a Copy does.
type State int

// The states.
const (
	Unseen  State = iota // it has not been asked yet
	Busy                 // it follows a primary, does not answer, or is in none of the other states
	Leading              // it is a primary that has a backup, or is making one
	Waiting              // it has lost its peer, and claims the next epoch
	Alone                // it is a primary without a backup
)

func (s Sight) copyOf(vm string) (_ Copy, runs bool) {
	if at := slices.IndexFunc(s.Copies, func(c Copy) bool { return c.VM == vm }); at >= 0 {
		return s.Copies[at], true
	}
	return Copy{}, false
}

// stateOf returns the state of the copy that owns a claim. It is Busy unless that copy runs on this host, in the claim's epoch.
func (s Sight) stateOf(vm string, cl registry.Claim) State {
	if c, runs := s.copyOf(vm); runs && c.Token == cl.Owner && (c.Epoch == cl.Epoch || c.State == Unseen) {
		return c.State
	}
	return Busy
}

// Records are what the tie-breaker needs from etcd. They include every write of this server that etcd has acknowledged.
type Records struct {
	Witness Witness
	VMs     []VM
}

// Witness says whether etcd would keep its quorum without the other server.
type Witness int

// What a server knows of its witness.
const (
	Present   Witness = iota // etcd would keep its quorum, or the cluster has no tie-breaker
	MaybeAway                // only this server misses the witness, so the backup could still get a quorum
	Away                     // the witness is down
	None                     // the cluster has no witness
)

// VM is the record of a VM.
type VM struct {
	Name       string
	Claim      registry.Claim
	FT         bool
	OnOther    bool // a copy runs on the other server
	Reservable bool // all copies support reservations, and no backup is about to take over
	HolderOff  bool // the claim's host is confirmed to be off
}

func (r Records) vm(name string) *VM {
	if at := slices.IndexFunc(r.VMs, func(v VM) bool { return v.Name == name }); at >= 0 {
		return &r.VMs[at]
	}
	return nil
}

// Action is something that a Server wants done.
type Action struct {
	Kind  Kind
	VM    string
	Claim registry.Claim
	Term  Term // of AskPromise
	News  News // of Tell
	At    Time // when it was decided
	Until Time // of SwitchOff and Probe: when the fence agent must be ended
}

// Kind is the kind of an Action.
type Kind int

// The kinds. Reserve, Release, Record and Overrule replace a VM's claim in etcd, if that is still what the last Read has found.
const (
	Read           Kind = iota // read the Records
	Reserve                    // store Claim, which is reserved
	Release                    // store Claim, which this server no longer reserves
	Record                     // store Claim, with which a primary has used its reservation
	Overrule                   // store Claim, which the other server no longer reserves; the disks may fork
	EndBackup                  // end the VM's backup, because it must not take over
	NoteLeftBehind             // mark the VM's backup as LeftBehind, because its primary has most likely continued alone
	Give                       // store Claim on the drive, and then let the primary win it
	Forget                     // remove what Give has stored
	AskPromise                 // call the other server's Promise
	AskWaiver                  // call the other server's Waive
	SwitchOff                  // run the fence agent, after ending any that still runs
	Probe                      // ask the fence agent whether the other server is off
	Continue                   // continue without the other server: record that it is off, with or without a quorum
	Notify                     // tell the operator the News
)

// News is what the operator is told about the other server.
type News int

// The news.
const (
	Ordered     News = iota // this server has begun to switch it off
	Unconfirmed             // the device has not confirmed the order in time
	SwitchedOff             // the device has confirmed the order
	FoundOff                // it is off, and this server has given no order
)

// Outcome is the result of an Action.
type Outcome struct {
	Failed  bool
	Silent  bool    // not even the other server's kernel has answered
	Off     bool    // of Probe
	Records Records // of Read
	Promise Promise // of AskPromise
}
