// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"slices"
	"strings"
)

// Word is a VM's protection in the words of the CLI (design §9).
type Word uint8

const (
	IsProtected Word = iota
	IsStarting       // a copy is being made
	NeedsBackup
	NoArbiter
	Disabled
	NotRunning
)

var wordNames = [...]string{
	"protected", "not protected: starting", "not protected: needs backup",
	"not protected: no arbiter", "not protected: disabled", "not protected: not running",
}

func (w Word) String() string { return name(wordNames[:], uint8(w)) }

// Hold is why Plan does nothing for a VM that isn't as it should be.
type Hold uint8

const (
	NoHold     Hold = iota
	InProgress      // an action is under way
	Deciding        // a copy is lost: the other one finds out by the arbiter whether it goes on
	Silent          // the primary's host is suspect
	BackingOff      // a failure: tried again at Until
	NoSlot          // hosts that fit make as many clones as they may
	NoHost          // Fit says why
	NoProof         // a silent copy may still run, and the VM lacks an arbiter or a fence
	Patience        // a silent host may return: restarted at Until
	Isolated        // most hosts are silent: no restart without proof
	NoClaim         // a clone would need an arbiter
	GuestOff        // the guest powered off by itself
	Unknown         // the VM runs and nobody asked for it: nothing is done to it
	StartOrder      // it starts after the VM Awaited
	Arriving        // its disks are not complete yet
)

// holdNames are the sentences for operators, with the remedy where there is one.
var holdNames = [...]string{
	"",
	"in progress",
	"a copy is lost, or only its daemon is silent: if the copy is lost, the other one claims the VM",
	"the host is not responding at the moment",
	"failed, and will be retried",
	"waiting until other VMs have been copied",
	"no host is suitable",
	"a copy on an unreachable host may still be running: if that host is off, confirm it with tandem cluster dead; or give the VM an arbiter and fencing",
	"waiting for the unreachable host before restarting the VM",
	"most hosts are unreachable: confirm which ones are off with tandem cluster dead",
	"the VM has no arbiter, so it cannot get a backup",
	"the guest powered off: run tandem start to start it again",
	"the VM is running, but the cluster has no definition of it: create the VM again, or stop it on its host",
	"waiting for a VM with a lower start order to answer",
	"waiting until its disks have arrived from the archive",
}

func (h Hold) String() string { return name(holdNames[:], uint8(h)) }

// Constraint is what makes a host unfit for a copy. A host is counted for the
// first that it fails, in this order.
type Constraint uint8

const (
	fits Constraint = iota
	HostDown
	HostSuspect
	HostEvacuating
	HostCordoned
	WrongRelease
	HasCopy
	WrongVersion
	NoLabel
	Unfit
	NoDisk
	SameDomain
	SameGroup
	NoMemory
	NoCPU
	NoSpace
	NotSettled
	Cloned
	constraints
)

// constraintNames follow the name of a host.
var constraintNames = [constraints]string{
	HostDown:       "is down",
	HostSuspect:    "is not responding",
	HostEvacuating: "is being evacuated",
	HostCordoned:   "is cordoned",
	WrongRelease:   "runs an unsupported release",
	HasCopy:        "has a copy of the VM already",
	WrongVersion:   "lacks the VM's machine version",
	NoLabel:        "lacks something that the VM needs",
	Unfit:          "lacks the VM's network or storage",
	NoDisk:         "lacks a current copy of the VM's disks",
	SameDomain:     "is in the failure domain of the other copy",
	SameGroup:      "has a primary from the same anti-affinity group",
	NoMemory:       "has too little memory",
	NoCPU:          "has too few CPUs",
	NoSpace:        "has too little disk space",
	NotSettled:     "has been up for too short a time",
	Cloned:         "is busy copying other VMs",
}

func (c Constraint) String() string { return constraintNames[min(c, constraints-1)] }

// Fit has the hosts that each constraint removed.
type Fit [constraints]Removed

// Removed counts some hosts, and names the first of them.
type Removed struct {
	Count int
	First string
}

func (f *Fit) add(c Constraint, host string) {
	if f[c].Count++; f[c].First == "" || host < f[c].First {
		f[c].First = host
	}
}

// Obstacles lists the constraints that removed a host. A host that has a copy already is worth a mention only if there is no other.
func (f Fit) Obstacles() (list []Constraint) {
	for c := fits + 1; c < constraints; c++ {
		if f[c].Count > 0 && c != HasCopy {
			list = append(list, c)
		}
	}
	if len(list) == 0 && f[HasCopy].Count > 0 {
		return []Constraint{HasCopy}
	}
	return list
}

// String names the hosts: "b is down, c has too little memory (like 4 more)".
func (f Fit) String() string {
	var parts []string
	for _, c := range f.Obstacles() {
		part := f[c].First + " " + c.String()
		if f[c].Count > 1 {
			part += fmt.Sprintf(" (like %d more)", f[c].Count-1)
		}
		parts = append(parts, part)
	}
	if len(parts) == 0 {
		return "there are no hosts"
	}
	return strings.Join(parts, ", ")
}

// Status is one VM for people and for the dashboard.
type Status struct {
	VM           string
	Word         Word
	Hold         Hold
	Until        Tick   // of BackingOff and Patience
	Host         string // that Silent, NoProof and Patience speak of
	Awaited      string // of StartOrder
	Fit          Fit    // of NoHost and NoSlot
	SharedDomain bool   // two copies are in one failure domain
	Backups      int    // that could take over
	Wanted       int    // backups that it should have
}

// String leaves out Until: what a tick is in hours and minutes is for others to say.
func (s Status) String() string {
	text := s.Word.String()
	if s.Backups > 0 && s.Backups < s.Wanted {
		text += fmt.Sprintf("; %d of %d backups", s.Backups, s.Wanted)
	}
	for _, part := range []string{s.Why(), s.Crowding()} {
		if part != "" {
			text += "; " + part
		}
	}
	return text
}

// Why describes the Hold, if there is one.
func (s Status) Why() string {
	text := s.Hold.String()
	if s.Hold == NoHost || s.Hold == NoSlot {
		text += ": " + s.Fit.String()
	}
	if s.Hold == StartOrder {
		text += ": " + s.Awaited
	}
	if s.Host != "" {
		text += " (host " + s.Host + ")"
	}
	return text
}

// Crowding describes SharedDomain, if that is set.
func (s Status) Crowding() string {
	switch {
	case !s.SharedDomain:
		return ""
	case s.Backups > 1:
		return "two copies share a failure domain"
	}
	return "both copies are in one failure domain"
}

// word is a VM's protection as observed. Only an arbiter makes a backup worth
// the name: without one nobody could go live, and one that is lost with the
// primary's host is none.
func (p *planner) word(v *vm) Word {
	in := v.in
	up, protected := p.heard(in.Primary), p.protectors(v) > 0
	switch {
	case in.Next.State == Starting && p.heard(in.Next):
		return IsStarting
	case !up && !slices.ContainsFunc(in.Backups(), p.heard):
		return NotRunning
	case v.want == nil || !v.want.FT:
		return Disabled
	case in.Primary.State == Starting && !protected:
		return IsStarting
	case !in.Arbiter:
		return NoArbiter
	case protected && in.Endangered:
		return NoArbiter
	case protected:
		return IsProtected
	case up && (in.Count(Cloning, Syncing) > 0 || in.Next.State.making()):
		return IsStarting
	}
	return NeedsBackup
}

// protectors counts the backups that could take over. If the primary is gone, one of them is about to
// replace it, and the others protect that one.
func (p *planner) protectors(v *vm) (n int) {
	if p.heard(v.in.Primary) {
		return v.in.Count(Protected)
	}
	for _, b := range v.live {
		if b.State == Protected && p.heard(b.Copy) {
			n++
		}
	}
	return max(n-1, 0)
}
