// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"slices"
	"sync"
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/rollcall"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/split"
)

// This file makes the roll calls while this host's member runs, and keeps VMs from starting until one has allowed that.
// Package split has the rule. A step that needs the member stopped is left to the goroutine that starts it (rejoin.go).

const (
	// curiousTime is how long after its member's start a machine asks in any case. The records may still have the leases of servers that are off.
	curiousTime = 20 * time.Second
	// secondLookTime separates the two roll calls that must agree before a log is discarded or replaced without a later history.
	secondLookTime = 3 * time.Second
	// removedEvery is how often a cluster that has forked asks the servers that it has removed, because they may have gone on later.
	// Any other cluster asks them only when a daemon starts.
	removedEvery = 30 * time.Second
)

// lookout is what the roll calls of one daemon have found.
type lookout struct {
	began   time.Time
	forking sync.Mutex // is held while this server begins a history, and while it acts on a roll call

	mu      sync.Mutex
	cleared bool            // VMs may start, as far as the last decision allows
	pending *split.Decision // for the next start of the member
	latest  split.History   // that any machine of this cluster has reported

	// Of CallRoll.
	askedRemoved time.Time
}

func (l *lookout) take() (d *split.Decision) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d, l.pending, l.cleared = l.pending, nil, false
	return d
}

// MayStart reports whether this server knows of no other history that runs a VM, or has a better right to.
func (mb *Member) MayStart(vm string) bool {
	if set := mb.records.Settings(); set == nil || !set.Embedded || set.NoMember {
		return true
	}
	mb.lookout.mu.Lock()
	defer mb.lookout.mu.Unlock()
	return mb.lookout.cleared && !mb.records.Split().Holds(vm)
}

// CallRoll asks the other servers if any of them is missing from this host's records, and does what follows.
func (mb *Member) CallRoll(ctx context.Context) error {
	own, since := mb.survivor.runningSince()
	if own == nil || mb.isBecoming() {
		return nil
	}
	asking := mb.standing()
	servers := mb.serversToAsk(asking, time.Since(since) < curiousTime)
	reports := mb.caller.Ask(ctx, asking, servers)
	d := split.Decide(mb.standing(), reports)
	if d.Step == split.RolledBack || d.Step == split.Continue {
		d = mb.lookAgain(ctx, d, reports, servers)
	}
	if !mb.lookout.forking.TryLock() {
		return nil
	}
	unlock := sync.OnceFunc(mb.lookout.forking.Unlock)
	defer unlock()
	if ctx.Err() != nil || mb.survivor.running() != own || mb.history().Compare(asking.History) != 0 {
		return nil // the decision is about a state that is over
	}
	mb.publish(d, reports)
	// A recovered cluster at an address that this server does not know needs a moment to call.
	answered := !slices.ContainsFunc(servers, func(s rollcall.Server) bool { return !s.Removed && !slices.Contains(d.Heard, s.Name) })
	mb.clear(answered || time.Since(mb.lookout.began) > rollcall.CallLife)
	mb.endCopies(d)
	switch d.Step {
	case split.Stay:
		return nil
	case split.Continue:
		unlock()
		return mb.succeedVoters()
	}
	_, err := mb.saveDump()
	mb.lookout.mu.Lock()
	mb.lookout.pending = &d
	mb.lookout.mu.Unlock()
	own.Interrupt()
	return err
}

// serversToAsk returns none while all is well, so that a healthy cluster has no traffic from this.
func (mb *Member) serversToAsk(self split.Standing, curious bool) []rollcall.Server {
	s, l := mb.records.Newest(), &mb.lookout
	isDue := l.askedRemoved.IsZero() || !self.History.Decided.IsZero() && time.Since(l.askedRemoved) > removedEvery
	withRemoved := !self.Witness && (isDue || mb.records.Split().Split != "")
	if withRemoved {
		l.askedRemoved = time.Now()
	}
	seated := slices.ContainsFunc(mb.records.Members(), func(m etcd.Member) bool { return m.ID == self.Member }) // a spare never misses its leader
	return slices.DeleteFunc(mb.caller.Servers(self.History), func(server rollcall.Server) bool {
		_, up := s.Alive[server.Name]
		if server.Removed {
			return !withRemoved
		}
		return !curious && self.Quorum && seated && (up || self.Witness)
	})
}

// lookAgain repeats a decision after a moment, in which a member that has only just started catches up.
func (mb *Member) lookAgain(ctx context.Context, first split.Decision, reports []split.Report, servers []rollcall.Server) split.Decision {
	mb.records.SetSplit(first)
	select {
	case <-ctx.Done():
		return split.Decision{}
	case <-time.After(secondLookTime):
	}
	self := mb.standing()
	if first.Step == split.Continue {
		reports = mb.caller.Ask(ctx, self, servers)
	}
	d := split.Decide(self, reports)
	if d.Step != first.Step {
		d.Step = split.Stay
	}
	return d
}

// publish makes a decision known to the status.
func (mb *Member) publish(d split.Decision, reports []split.Report) {
	if was := mb.records.Split(); d.Split != "" && was.Split != d.Split {
		mb.local.Log.Error("split brain", "why", d.Split)
	}
	mb.records.SetSplit(d)
	mb.noteLatest(reports)
	mb.survivor.withdraw(d.Heard)
}

func (mb *Member) noteLatest(reports []split.Report) {
	mb.lookout.mu.Lock()
	defer mb.lookout.mu.Unlock()
	for _, r := range reports {
		if r.Tie == split.Known && r.History.Compare(mb.lookout.latest) > 0 {
			mb.lookout.latest = r.History
		}
	}
}

func (mb *Member) clear(cleared bool) {
	mb.lookout.mu.Lock()
	defer mb.lookout.mu.Unlock()
	if cleared && !mb.lookout.cleared {
		mb.local.Kick()
	}
	mb.lookout.cleared = cleared
}

// latestHistory returns the latest that this machine knows of. A new one must come after it, whatever the clocks say.
func (mb *Member) latestHistory() split.History {
	own := mb.history()
	mb.lookout.mu.Lock()
	defer mb.lookout.mu.Unlock()
	return slices.MaxFunc([]split.History{own, mb.lookout.latest}, split.History.Compare)
}

// endCopies ends this host's copies that must not outlive a decision. A copy stays if both histories agree on its VM's claim.
func (mb *Member) endCopies(d split.Decision) {
	ours := mb.records.Last()
	for _, p := range mb.table.Replicas() {
		theirs, _ := d.To.VM(p.VM)
		agreed := theirs.Owner == p.Token || theirs.Owner == ours.Claims[p.VM].Owner && p.Status.Role != observe.RolePrimary
		isOver := d.Step == split.GiveWay && (!agreed || d.To.History.Cluster != mb.history().Cluster)
		if isOver || d.Step == split.Leave || slices.Contains(d.End, p.VM) {
			mb.local.Log.Warn("ending a copy, because the cluster has gone on without this host", "vm", p.VM, "err", mb.table.Kill(p))
		}
	}
}
