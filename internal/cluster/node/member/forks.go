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

// This file makes the roll calls while this host's member of etcd runs. Package split decides what follows from them.
//
// The rule: after each start of the member, no VM boots on this server until a roll call has allowed it (MayStart). A server that
// was away therefore learns of a later history before it can act on its old records. This assumes that a server of the later
// history is reachable. If none is, only an operator's confirmation or a fence keeps the VM from running twice.
//
// A step that needs the member stopped is left to the goroutine that starts the member (rejoin.go).

const (
	// askAllTime is how long after its member's start a machine asks all servers, even those that seem to be up. The records may
	// still have the leases of servers that are off.
	askAllTime = 20 * time.Second
	// recheckTime separates the two decisions that must agree before a log is discarded or replaced although no later history was
	// found.
	recheckTime = 3 * time.Second
	// askRemovedEvery is how often a cluster that has forked asks the servers that it has removed, because they may have
	// continued alone since. Any other cluster asks them only when a daemon starts.
	askRemovedEvery = 30 * time.Second
)

// rollCallState is what the roll calls of one daemon have found.
type rollCallState struct {
	began  time.Time  // when the daemon started
	forkMu sync.Mutex // is held while this server begins a history, and while it acts on a roll call

	mu            sync.Mutex
	startsAllowed bool            // see MayStart
	pending       *split.Decision // to be carried out before the next start of the member
	latest        split.History   // the latest history that any machine of this cluster has reported

	askedRemoved time.Time // when the removed servers were last asked; only CallRoll uses it
}

// takePending returns the pending decision, or nil. It also forbids starts until the next roll call.
func (l *rollCallState) takePending() (d *split.Decision) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d, l.pending, l.startsAllowed = l.pending, nil, false
	return d
}

// MayStart reports whether a VM may boot on this server: a roll call has been made, and has found no other history that runs the
// VM or has a better right to run it.
func (mb *Member) MayStart(vm string) bool {
	if set := mb.records.Settings(); set == nil || !set.Embedded || set.NoMember {
		return true
	}
	mb.rollCalls.mu.Lock()
	defer mb.rollCalls.mu.Unlock()
	return mb.rollCalls.startsAllowed && !mb.records.Split().Holds(vm)
}

// CallRoll makes a roll call of the servers that seem to be missing, and acts on the decision.
func (mb *Member) CallRoll(ctx context.Context) error {
	own, since := mb.survivor.runningSince()
	if own == nil || mb.isBecoming() {
		return nil
	}
	asking := mb.standing()
	servers := mb.serversToAsk(asking, time.Since(since) < askAllTime)
	reports := mb.caller.Ask(ctx, asking, servers)
	d := split.Decide(mb.standing(), reports)
	if d.Step == split.RolledBack || d.Step == split.Continue {
		d = mb.recheck(ctx, d, reports, servers)
	}
	if !mb.rollCalls.forkMu.TryLock() {
		return nil
	}
	unlock := sync.OnceFunc(mb.rollCalls.forkMu.Unlock)
	defer unlock()
	if ctx.Err() != nil || mb.survivor.running() != own || mb.history().Compare(asking.History) != 0 {
		return nil // the member or the history has changed since the roll call began
	}
	mb.publish(d, reports)
	// If a server is silent, wait until a cluster that was recovered from this one has had time to call. Its address is unknown
	// here.
	answered := !slices.ContainsFunc(servers, func(s rollcall.Server) bool { return !s.Removed && !slices.Contains(d.Heard, s.Name) })
	mb.allowStarts(answered || time.Since(mb.rollCalls.began) > rollcall.CallLife)
	mb.endCopies(d)
	switch d.Step {
	case split.Stay:
		return nil
	case split.Continue:
		unlock()
		return mb.replaceLostVoters()
	}
	_, err := mb.saveDump()
	mb.rollCalls.mu.Lock()
	mb.rollCalls.pending = &d
	mb.rollCalls.mu.Unlock()
	own.Interrupt()
	return err
}

// serversToAsk returns no server while all is well, so that roll calls cause no traffic in a healthy cluster.
func (mb *Member) serversToAsk(self split.Standing, askAll bool) []rollcall.Server {
	s, l := mb.records.Newest(), &mb.rollCalls
	isDue := l.askedRemoved.IsZero() || !self.History.Decided.IsZero() && time.Since(l.askedRemoved) > askRemovedEvery
	withRemoved := !self.Witness && (isDue || mb.records.Split().Split != "")
	if withRemoved {
		l.askedRemoved = time.Now()
	}
	seated := slices.ContainsFunc(mb.records.Members(), func(m etcd.Member) bool { return m.ID == self.Member }) // a removed spare would not notice otherwise, because it never misses its leader
	return slices.DeleteFunc(mb.caller.Servers(self.History), func(server rollcall.Server) bool {
		_, up := s.Alive[server.Name]
		if server.Removed {
			return !withRemoved
		}
		hasVerifiedQuorum := !askAll && self.Quorum && seated
		return hasVerifiedQuorum && (up || self.Witness)
	})
}

// recheck decides again after a pause, in which a member that has only just started can catch up. The step becomes split.Stay
// unless both decisions agree.
func (mb *Member) recheck(ctx context.Context, first split.Decision, reports []split.Report, servers []rollcall.Server) split.Decision {
	mb.records.SetSplit(first)
	select {
	case <-ctx.Done():
		return split.Decision{}
	case <-time.After(recheckTime):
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
	mb.rollCalls.mu.Lock()
	defer mb.rollCalls.mu.Unlock()
	for _, r := range reports {
		if r.Relation == split.Known && r.History.Compare(mb.rollCalls.latest) > 0 {
			mb.rollCalls.latest = r.History
		}
	}
}

func (mb *Member) allowStarts(allowed bool) {
	mb.rollCalls.mu.Lock()
	defer mb.rollCalls.mu.Unlock()
	if allowed && !mb.rollCalls.startsAllowed {
		mb.local.Kick()
	}
	mb.rollCalls.startsAllowed = allowed
}

// latestHistory returns the latest history that this machine knows of. A new history must sort after it, whatever the clocks say.
func (mb *Member) latestHistory() split.History {
	own := mb.history()
	mb.rollCalls.mu.Lock()
	defer mb.rollCalls.mu.Unlock()
	return slices.MaxFunc([]split.History{own, mb.rollCalls.latest}, split.History.Compare)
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
