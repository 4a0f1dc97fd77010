// SPDX-License-Identifier: Apache-2.0

package tiebreak

import (
	"slices"

	"tandem/internal/cluster/registry"
)

// Sight is what a server sees without etcd.
type Sight struct {
	First  bool   // its name sorts before the other server's
	Device Device // of the other server
	Copies []Copy // on this host

	Looked Time // when the oldest report of a copy was made
	Echo   Time // when the other server has last answered a copy on the LAN
	Served Time // when this host has last reached what its VMs depend on, such as the LAN
	Rhythm Time // the time between two such answers, if that is more than a second
}

// Copy is a primary or a backup on this host.
type Copy struct {
	VM, Token string
	State     State
	Epoch     uint64
	Patience  Time // the longest that it takes to give up its peer
	Behind    bool // see NoteBehind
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

// stateOf returns the state of a claim's owner. It is Busy unless that process runs here, in that epoch.
func (s Sight) stateOf(vm string, cl registry.Claim) State {
	if c, runs := s.copyOf(vm); runs && c.Token == cl.Owner && (c.Epoch == cl.Epoch || c.State == Unseen) {
		return c.State
	}
	return Busy
}

// Records are what etcd has, after all writes that this server was answered for.
type Records struct {
	Witness Witness
	VMs     []VM
}

// Witness says whether etcd would keep its quorum without the other server.
type Witness int

// What a server knows of its witness.
const (
	Present  Witness = iota // it would, or the cluster has no tie-breaker
	Doubtful                // only this server misses the witness, so the backup could still get a quorum
	Away
	None
)

// VM is the record of a VM.
type VM struct {
	Name       string
	Claim      registry.Claim
	FT         bool
	There      bool // a copy runs on the other server
	Reservable bool // all copies know reservations, and no backup is about to take over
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
	Until Time // when its agent must be ended
}

// Kind is the kind of an Action.
type Kind int

// The kinds. Reserve, Release, Record and Overrule replace a VM's claim in etcd, if that is still what the last Read has found.
const (
	Read       Kind = iota // the Records
	Reserve                // Claim is reserved
	Release                // Claim is no longer reserved
	Record                 // Claim is that of a primary which has used its reservation
	Overrule               // Claim is no longer reserved, and the disks may fork
	EndBackup              // the VM's backup must not take over
	NoteBehind             // the VM's backup is Behind from now on, because its primary has most likely continued
	Give                   // store Claim on the drive, and then let the primary win it
	Forget                 // what Give has stored
	AskPromise             // call the other server's Promise
	AskWaiver              // call its Waive
	SwitchOff              // run the fence agent, after ending any that still runs
	Probe                  // ask the fence agent whether the other server is off
	Continue               // without the other server: record that it is off, with a quorum or without
	Tell                   // the operator
)

// News is what the operator is told about the other server.
type News int

// The news.
const (
	Ordered     News = iota // this server has begun to switch it off
	Unconfirmed             // nothing has come of that
	SwitchedOff
	FoundOff // it is off, and this server has given no order
)

// Outcome is what has come of an Action.
type Outcome struct {
	Failed  bool
	Silent  bool    // not even the other server's kernel has answered
	Off     bool    // of Probe
	Records Records // of Read
	Promise Promise // of AskPromise
}
