// SPDX-License-Identifier: Apache-2.0

// Package split decides what a machine does when it meets others that may have gone on without it. It uses only its arguments.
//
// A cluster forks when a server continues without a quorum, when a backup of it is recovered, or when its only voter is put
// back to an earlier state. Each side then has records of its own, and could run the same VM. One rule ends all forks:
//
//	The later history counts (History.Compare). A machine in an earlier one ends its copies, and joins the later one.
//
// This never leaves two clusters, or none. The order is total, and a machine gives way only to a server that it has just heard, so
// the side that is last in the order never gives way. It loses no write either, because giving way touches no disk. The
// disks are compared afterwards, by the marks beside them (registry.Fork).
//
// A VM does not run twice while the sides can reach each other, because a server asks before it starts one (Decision.Holds).
// If they can't, only the operator's word or a fence keeps the other side off.
//
// Two histories are not joined if that would end a VM that only the earlier one has, or if their machines can't trust each
// other. Both sides then report a split brain, and neither starts a VM that the other may run.
package split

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
	RolledBack      // GiveWay, if its member is still behind after a moment: it has lost a part of its log
	Follow          // its member was replaced or removed, and the voters of Decision.To can admit a new one
	Recertify       // it has missed a rotation, and gets a certificate from Decision.To
	Continue        // the voters have lost their logs, so it becomes the only voter
)

// Decision is the outcome of one roll call.
type Decision struct {
	Step Step
	To   Standing

	Heard  []string // the machines that have answered
	Served []string // the VMs whose primaries run on them

	Behind string   // a machine whose history is later or unknown, or empty; no VM starts here until that changes
	Held   []string // the VMs that another history runs, or is entitled to
	End    []string // the VMs whose copies on this machine must end now
	Split  string   // why two histories stay apart, and the remedy; empty if they don't
}

// Holds reports whether a VM must not be started on this machine.
func (d Decision) Holds(vm string) bool { return d.Behind != "" || slices.Contains(d.Held, vm) }

// Decide compares a machine with those that have answered it.
func Decide(self Standing, reports []Report) Decision {
	var d Decision
	var servers []Standing
	for _, r := range reports {
		d.weigh(self, r)
		d.Heard, d.Served = append(d.Heard, r.Name), append(d.Served, names(r.Standing, func(v VM) bool { return v.Runs })...)
		if r.Tie == Known && !r.Witness {
			servers = append(servers, r.Standing)
		}
	}
	if len(servers) == 0 {
		if at := slices.IndexFunc(reports, func(r Report) bool { return r.Tie == Expelled }); at >= 0 {
			d.Step, d.Behind = Leave, reports[at].Name
		}
		return d
	}
	newest := slices.MaxFunc(servers, Standing.compare)
	switch order := newest.History.Compare(self.History); {
	case order > 0:
		if len(onlyIn(self, newest)) == 0 && !catchesUp(self, newest) {
			d.Step, d.To = GiveWay, newest
		}
		return d
	case order == 0:
		d.Step, d.To = within(self, newest, servers)
	}
	if d.Step == Stay && (succeedsVoters(self, newest, reports) || isStranded(self, newest)) {
		d.Step = Continue
	}
	if d.Step == RolledBack {
		d.Behind = newest.Name
	}
	return d
}

// weigh adds what one machine in another history means for the VMs.
func (d *Decision) weigh(self Standing, r Report) {
	order := r.History.Compare(self.History)
	switch {
	case r.Tie == Expelled:
	case r.Tie == Estranged:
		d.Behind = r.Name
		d.Split = fmt.Sprintf("%s and this host have each continued alone, and one has removed the other, so both may run the same VMs. Stop the VMs on one side, "+
			"run 'tandem cluster leave --yes' on its machines, and join them to the other", r.Name)
	case order == 0:
		apart := !self.seats(r.Member) // these records know nothing of what it does
		d.Held = append(d.Held, names(r.Standing, func(v VM) bool { return v.Ahead || v.Runs && apart })...)
	case r.Tie == Stranger:
		d.weighStranger(self, r.Standing, order > 0)
	case order < 0:
		d.Held = append(d.Held, names(r.Standing, func(v VM) bool { return v.Runs })...)
		d.noteOnlyIn(r.Standing, self)
	case !r.Witness && len(onlyIn(self, r.Standing)) > 0:
		d.Held = append(d.Held, names(r.Standing, func(VM) bool { return true })...)
		d.End = append(d.End, names(r.Standing, func(v VM) bool { return v.Runs && self.Has(v) })...)
		d.noteOnlyIn(self, r.Standing)
	default:
		d.Behind = r.Name
	}
}

// weighStranger never ends a VM, because anybody who has got hold of a backup can pose as its successor.
func (d *Decision) weighStranger(self, other Standing, later bool) {
	if self.Witness {
		return
	}
	d.Held = append(d.Held, names(other, func(v VM) bool { return v.Runs || later && v.Wanted })...)
	both := names(other, func(v VM) bool { ours, _ := self.VM(v.Name); return (v.Wanted || v.Runs) && (ours.Wanted || ours.Runs) })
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

func (d *Decision) noteOnlyIn(earlier, later Standing) {
	if vms := onlyIn(earlier, later); len(vms) > 0 {
		d.Split = fmt.Sprintf("%s and %s have each continued alone, and %[1]s can't rejoin without ending %[3]s, which only it has. On %[1]s, run 'tandem stop %[4]s'. "+
			"It then rejoins, and tandem cluster events says how to bring that VM back", earlier.Name, later.Name, strings.Join(vms, ", "), vms[0])
	}
}

// onlyIn returns the VMs that a server runs or is about to start, and that a later history has never had.
func onlyIn(earlier, later Standing) []string {
	if earlier.Witness || later.Witness {
		return nil
	}
	starts := earlier.Quorum || earlier.IsOnlyVoter()
	return names(earlier, func(v VM) bool { return !later.Has(v) && (v.Runs || v.Wanted && starts) })
}

func names(s Standing, chosen func(VM) bool) (list []string) {
	for _, v := range s.VMs {
		if chosen(v) {
			list = append(list, v.Name)
		}
	}
	return list
}

// catchesUp reports whether a machine's member will get a later history from etcd's leader.
func catchesUp(self, later Standing) bool {
	ownQuorum := self.Quorum && !self.seats(later.Member)
	return self.History.Cluster == later.History.Cluster && later.seats(self.Member) && !later.hasOnlyVoter(self.Member) && !ownQuorum && !self.Refuses
}

// within decides for a machine whose history is the latest.
func within(self, newest Standing, servers []Standing) (Step, Standing) {
	if at := slices.IndexFunc(servers, func(s Standing) bool {
		return !self.Quorum && s.History.Compare(self.History) == 0 && (s.CA != self.CA && s.Round > self.Round || s.CA == self.CA && self.Expiring)
	}); at >= 0 {
		return Recertify, servers[at]
	}
	switch {
	case newest.Revision <= self.Revision && self.Member != 0:
	case self.Running && newest.hasOnlyVoter(self.Member):
		return RolledBack, newest
	case newest.Quorum && !newest.seats(self.Member):
		return Follow, newest
	}
	return Stay, Standing{}
}

// succeedsVoters reports whether no quorum can ever form again, and this server has the newest records that are left. That
// needs an answer from every member, so nobody can be running a VM unseen. The seats in older records don't count, because
// they may include members that were removed since, for which nobody votes.
func succeedsVoters(self, newest Standing, reports []Report) bool {
	all := []Standing{self}
	for _, r := range reports {
		if r.Tie == Known {
			all = append(all, r.Standing)
		}
	}
	if self.Witness || self.Revision == 0 || self.compare(newest) < 0 {
		return false
	}
	return !slices.ContainsFunc(all, func(s Standing) bool { return s.Quorum || s.compareRecords(self) >= 0 && mayElect(s, all) })
}

// isStranded reports whether a server with the newest records can never have a quorum again, because the only other voter was
// put back to a time when it voted alone. That one then gives way to the new history, so it must not be running a VM.
func isStranded(self, other Standing) bool {
	voters := self.Voters()
	needsOther := !self.Witness && !self.Quorum && self.seats(self.Member) && len(voters) <= 2 && slices.ContainsFunc(voters, func(s Seat) bool { return s.ID == other.Member })
	wentBack := other.Quorum && other.IsOnlyVoter() && !other.seats(self.Member) && other.History.Compare(self.History) == 0 && other.Revision < self.Revision
	return needsOther && wentBack && !slices.ContainsFunc(other.VMs, func(v VM) bool { return v.Runs })
}

// mayElect reports whether the members that one machine knows of could still elect a leader, or some of them are silent.
func mayElect(s Standing, all []Standing) bool {
	left := 0
	for _, seat := range s.Seats {
		at := slices.IndexFunc(all, func(o Standing) bool { return o.Name == seat.Name })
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

// predatesVote reports whether a member's log ends before the promotion that newer records show. It has then lost what it
// may have voted on, like a member without a log.
func predatesVote(member, newer Standing) bool {
	isSpare := func(s Seat) bool { return s.ID == member.Member && !s.Votes }
	return member.compareRecords(newer) < 0 && slices.ContainsFunc(member.Seats, isSpare)
}
