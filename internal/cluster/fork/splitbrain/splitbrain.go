// SPDX-License-Identifier: Apache-2.0

// Package splitbrain decides what a machine does when it meets others that may have gone on without it. It uses only its arguments.
//
// A cluster forks when a server continues without a quorum, when a cluster backup is recovered, or when the only voter is
// restored to an earlier state. Each side then has records of its own, and could run the same VM. One rule ends all forks:
//
//	The later history wins (History.Compare). A machine in an earlier history ends its copies, and joins the later one.
//
// This leaves exactly one cluster. The order is total, and a machine gives way only to a server that has just answered it, so the
// side that sorts last never gives way. No write is lost either, because giving way touches no disk. The disks are compared
// afterwards, by the marks beside them (registry.Fork).
//
// A VM does not run twice while the sides can reach each other, because a server makes a peer query before it starts a VM
// (Decision.Holds). If the sides can't reach each other, the rule assumes that an operator or a fence device keeps one side off.
//
// Two histories are not joined if that would end a VM that only the earlier one has, or if their machines can't trust each
// other. Both sides then report a split brain, and neither starts a VM that the other may run.
package splitbrain

import (
	"fmt"
	"slices"
	"strings"
)

// Step is what a machine has to do.
type Step uint8

// The steps.
const (
	Stay       Step = iota
	Leave           // it was removed, so it ends its copies and takes no part
	GiveWay         // it ends its copies, discards its member of etcd, and joins Decision.To
	RolledBack      // as GiveWay, if a second check agrees: its member has lost the end of its log
	Follow          // its member was replaced or removed, and the voters of Decision.To can admit a new one
	Recertify       // it has missed a rotation, and gets a certificate from Decision.To
	Continue        // the voters have lost their logs, so it becomes the only voter
)

// Decision is the outcome of one peer query.
type Decision struct {
	Step Step
	To   PeerState

	Heard  []string // the machines that have answered
	Served []string // the VMs whose primaries run on those machines

	Behind string   // the machine that this one lags behind, if any: that machine's history is later or unknown, so no VM starts here
	Held   []string // the VMs that must not start here, because another history runs them or has the better right to
	End    []string // the VMs whose copies on this machine must end now
	Split  string   // why two histories stay apart, and the remedy; empty if they don't
}

// Holds reports whether a VM must not be started on this machine.
func (d Decision) Holds(vm string) bool { return d.Behind != "" || slices.Contains(d.Held, vm) }

// Decide compares a machine with the machines that have answered its peer query.
func Decide(self PeerState, reports []Report) Decision {
	var d Decision
	var servers []PeerState
	for _, r := range reports {
		d.addRestrictions(self, r)
		d.Heard, d.Served = append(d.Heard, r.Name), append(d.Served, vmNames(r.PeerState, func(v VM) bool { return v.Runs })...)
		if r.Relation == Known && !r.Witness {
			servers = append(servers, r.PeerState)
		}
	}
	if len(servers) == 0 {
		if at := slices.IndexFunc(reports, func(r Report) bool { return r.Relation == Expelled }); at >= 0 {
			d.Step, d.Behind = Leave, reports[at].Name
		}
		return d
	}
	newest := slices.MaxFunc(servers, PeerState.compare)
	switch order := newest.History.Compare(self.History); {
	case order > 0:
		if len(onlyIn(self, newest)) == 0 && !catchesUp(self, newest) {
			d.Step, d.To = GiveWay, newest
		}
		return d
	case order == 0:
		d.Step, d.To = stepWithinHistory(self, newest, servers)
	}
	if d.Step == Stay && (mustReplaceVoters(self, newest, reports) || isStranded(self, newest)) {
		d.Step = Continue
	}
	if d.Step == RolledBack {
		d.Behind = newest.Name
	}
	return d
}

// addRestrictions adds the VMs that must not start or must end here because of one machine's report.
func (d *Decision) addRestrictions(self PeerState, r Report) {
	order := r.History.Compare(self.History)
	switch {
	case r.Relation == Expelled:
	case r.Relation == Estranged:
		d.Behind = r.Name
		d.Split = fmt.Sprintf("%s and this host have each continued alone, and one has removed the other, so both may run the same VMs. Stop the VMs on one side, "+
			"run 'tandem cluster leave --yes' on its machines, and join them to the other", r.Name)
	case order == 0:
		apart := !self.listsMember(r.Member) // this machine's records know nothing of what that machine does
		d.Held = append(d.Held, vmNames(r.PeerState, func(v VM) bool { return v.Ahead || v.Runs && apart })...)
	case r.Relation == Stranger:
		d.addStrangerRestrictions(self, r.PeerState, order > 0)
	case order < 0:
		d.Held = append(d.Held, vmNames(r.PeerState, func(v VM) bool { return v.Runs })...)
		d.noteOnlyIn(r.PeerState, self)
	case !r.Witness && len(onlyIn(self, r.PeerState)) > 0:
		d.Held = append(d.Held, vmNames(r.PeerState, func(VM) bool { return true })...)
		d.End = append(d.End, vmNames(r.PeerState, func(v VM) bool { return v.Runs && self.Has(v) })...)
		d.noteOnlyIn(self, r.PeerState)
	default:
		d.Behind = r.Name
	}
}

// addStrangerRestrictions never ends a VM, because anybody who has got hold of a cluster backup can pose as the cluster's
// successor.
func (d *Decision) addStrangerRestrictions(self, other PeerState, later bool) {
	if self.Witness {
		return
	}
	d.Held = append(d.Held, vmNames(other, func(v VM) bool { return v.Runs || later && v.Wanted })...)
	both := vmNames(other, func(v VM) bool { ours, _ := self.VM(v.Name); return (v.Wanted || v.Runs) && (ours.Wanted || ours.Runs) })
	if len(both) == 0 {
		return
	}
	old, recovered := other.Name, self.Name
	if later {
		old, recovered = recovered, old
	}
	d.Split = fmt.Sprintf("the cluster of %s was recovered from a backup of the cluster of %s, and both should run %s, so it may run twice. Stop it if it runs in the cluster of %[2]s, "+
		"run 'tandem cluster leave --yes' on each machine there, and join them to the recovered cluster, which sets newer disks aside", recovered, old, strings.Join(both, ", "))
}

func (d *Decision) noteOnlyIn(earlier, later PeerState) {
	if vms := onlyIn(earlier, later); len(vms) > 0 {
		d.Split = fmt.Sprintf("%s and %s have each continued alone, and %[1]s can't rejoin without ending %[3]s, which only it has. On %[1]s, run 'tandem stop %[4]s'. "+
			"It then rejoins, and tandem cluster events says how to bring that VM back", earlier.Name, later.Name, strings.Join(vms, ", "), vms[0])
	}
}

// onlyIn returns the VMs that a server runs or is about to start, and that a later history has never had.
func onlyIn(earlier, later PeerState) []string {
	if earlier.Witness || later.Witness {
		return nil
	}
	starts := earlier.Quorum || earlier.IsOnlyVoter()
	return vmNames(earlier, func(v VM) bool { return !later.Has(v) && (v.Runs || v.Wanted && starts) })
}

func vmNames(s PeerState, chosen func(VM) bool) (list []string) {
	for _, v := range s.VMs {
		if chosen(v) {
			list = append(list, v.Name)
		}
	}
	return list
}

// catchesUp reports whether a machine's member will get a later history from etcd's leader.
func catchesUp(self, later PeerState) bool {
	ownQuorum := self.Quorum && !self.listsMember(later.Member)
	isFollower := later.listsMember(self.Member) && !later.hasOnlyVoter(self.Member)
	rejectsLeader := ownQuorum || self.SuspectsRollback
	return self.History.Cluster == later.History.Cluster && isFollower && !rejectsLeader
}

// stepWithinHistory decides for a machine that is in the latest history.
func stepWithinHistory(self, newest PeerState, servers []PeerState) (Step, PeerState) {
	canRecertify := func(s PeerState) bool {
		hasNewerCA := s.CA != self.CA && s.Round > self.Round
		canRenew := s.CA == self.CA && self.Expiring
		return s.History.Compare(self.History) == 0 && (hasNewerCA || canRenew)
	}
	if at := slices.IndexFunc(servers, canRecertify); at >= 0 && !self.Quorum {
		return Recertify, servers[at]
	}
	switch {
	case newest.Revision <= self.Revision && self.Member != 0:
	case self.Running && newest.hasOnlyVoter(self.Member):
		return RolledBack, newest
	case newest.Quorum && !newest.listsMember(self.Member):
		return Follow, newest
	}
	return Stay, PeerState{}
}

// mustReplaceVoters reports whether no quorum can ever form again, and this server has the newest records that are left. Every
// member must have answered, so no machine can be running a VM unseen. The member lists in older records don't count, because
// they may include members that were removed since, and that nobody would elect.
func mustReplaceVoters(self, newest PeerState, reports []Report) bool {
	all := []PeerState{self}
	for _, r := range reports {
		if r.Relation == Known {
			all = append(all, r.PeerState)
		}
	}
	if self.Witness || self.Revision == 0 || self.compare(newest) < 0 {
		return false
	}
	return !slices.ContainsFunc(all, func(s PeerState) bool { return s.Quorum || s.compareRecords(self) >= 0 && mayElect(s, all) })
}

// isStranded reports whether a server with the newest records can never have a quorum again, because the only other voter was
// restored to a time when it voted alone. That voter will give way to the new history, so it must not be running a VM.
func isStranded(self, other PeerState) bool {
	voters := self.Voters()
	otherVotes := slices.ContainsFunc(voters, func(s Seat) bool { return s.ID == other.Member })
	lacksQuorum := !self.Witness && !self.Quorum && self.listsMember(self.Member)
	needsOther := lacksQuorum && len(voters) <= 2 && otherVotes
	votesAlone := other.Quorum && other.IsOnlyVoter() && !other.listsMember(self.Member)
	wentBack := votesAlone && other.History.Compare(self.History) == 0 && other.Revision < self.Revision
	return needsOther && wentBack && !slices.ContainsFunc(other.VMs, func(v VM) bool { return v.Runs })
}

// mayElect reports whether the members that one machine knows of could still elect a leader. It assumes that they could if one of
// them is silent.
func mayElect(s PeerState, all []PeerState) bool {
	left := 0
	for _, seat := range s.Seats {
		at := slices.IndexFunc(all, func(o PeerState) bool { return o.Name == seat.Name })
		switch {
		case seat.Name == "":
		case at < 0:
			return true
		case seat.Votes && all[at].Member == seat.ID && !predatesVote(all[at], s):
			left++
		}
	}
	return left > len(s.Voters())/2
}

// predatesVote reports whether a member's log ends before its promotion to a voter, which newer records show. The member has then
// lost entries that it may have acknowledged as a voter, so it counts as a member without a log.
func predatesVote(member, newer PeerState) bool {
	isSpare := func(s Seat) bool { return s.ID == member.Member && !s.Votes }
	return member.compareRecords(newer) < 0 && slices.ContainsFunc(member.Seats, isSpare)
}
