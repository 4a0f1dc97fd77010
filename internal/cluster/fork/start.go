// SPDX-License-Identifier: Apache-2.0

package fork

import (
	"slices"
	"time"

	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// This file has what happens around each start of the member: Stopped, perhaps a peer query, BeforeStart, and AfterStart.

// Stopped takes the news that the member is about to be started. It reports whether a peer query must come before that. A member that
// has its log first starts without one, because claims may be waiting for its vote.
func (m *Machine) Stopped(s Sight, first bool) (callsRoll bool) {
	m.Hold()
	startsAtOnce := first && s.Self.Member != 0 && !s.Removed
	return m.ordered == nil && m.due == nil && !startsAtOnce
}

// Resume returns what a daemon must do before anything reads the member's log: a new member that a crash has left half filled must go.
func (m *Machine) Resume() []Action {
	if f := m.saved.Fork; f != nil && f.Unfilled {
		return []Action{{Kind: DiscardLog, finishes: true}}
	}
	return nil
}

// IsOrdered reports whether the member is waited for to become the only voter.
func (m *Machine) IsOrdered() bool { return m.ordered != nil }

// isForking reports whether this server is on its way into a new history.
func (m *Machine) isForking(s Sight) bool {
	return m.ordered != nil || m.saved.Fork != nil && (m.alone || !s.Since.IsZero() && s.Self.IsOnlyVoter())
}

// Cancel withdraws the order to become the only voter, unless it has been taken.
func (m *Machine) Cancel() { m.ordered = nil }

// Replace returns the actions for a server without a log that has never had other machines. It would found an empty cluster, so
// it continues from its copy of the records instead.
func (m *Machine) Replace(s Sight) []Action {
	if m.ordered != nil || m.due == nil || m.due.Step != splitbrain.Stay {
		return nil
	}
	return s.becomeOnlyVoter(Fork{Cause: ByItself}, nil)
}

// BeforeStart returns the actions that need the member to be stopped. If it also returns a Fork, the member must be started as the
// only voter. s has the copy of the records that SaveRecords has made.
func (m *Machine) BeforeStart(s Sight) (actions []Action, _ *Fork) {
	ordered, due := m.ordered, m.due
	m.ordered, m.due, m.alone = nil, nil, ordered != nil
	if ordered != nil {
		f := m.plan(s, *ordered)
		f.Claims, m.saved.Fork = s.Records.Claims, f
		if f.Unfilled { // etcd can't make a learner its only voter
			actions = append(actions, Action{Kind: DiscardLog})
		}
		return actions, f
	}
	if due == nil {
		return nil, nil
	}
	steps := map[splitbrain.Step][]Kind{
		splitbrain.GiveWay:    {AskCertificate, SaveBackup, DiscardLog, TakeCertificate, Join},
		splitbrain.RolledBack: {AskCertificate, SaveBackup, DiscardLog, TakeCertificate, Join},
		splitbrain.Recertify:  {AskCertificate, TakeCertificate},
		splitbrain.Follow:     {Follow},
	}
	actions = []Action{{Kind: NoteRemoved, Removed: due.Step == splitbrain.Leave}}
	for _, kind := range steps[due.Step] {
		actions = append(actions, Action{Kind: kind, To: &due.To})
	}
	return actions, nil
}

// AfterStart returns the actions that record a fork, once the member has started. If one of them fails, the daemon must end, because
// it would overwrite the disks of a server that returns.
//
// etcd keeps its new list of voters through a crash, so the fork may be that of an earlier daemon. If the member has not become the
// only voter then, the fork is dropped, because the other machines may have come back since it was ordered.
func (m *Machine) AfterStart(s Sight) (actions []Action) {
	f := m.saved.Fork
	if f == nil || !m.alone && !s.Self.IsOnlyVoter() {
		m.saved.Fork = nil
		return nil
	}
	kinds := []Kind{ForgetOthers, Fill, BeginHistory, RecordForks, Publish, AdoptCA, MarkDead}
	if f.Cause == OnDemand { // the other server is not declared dead, and its own VMs wait for its return
		kinds[len(kinds)-1] = MarkDown
	}
	for _, kind := range kinds {
		if kind != Fill || f.Unfilled {
			actions = append(actions, Action{Kind: kind, Fork: f})
		}
	}
	actions[len(actions)-1].finishes = true
	return actions
}

// becomeOnlyVoter returns the actions that order a fork. They follow the actions in before.
func (s Sight) becomeOnlyVoter(f Fork, before []Action) []Action {
	f.Unfilled = !slices.ContainsFunc(s.Self.Voters(), func(at splitbrain.Seat) bool { return at.ID == s.Self.Member })
	save, distrust := Action{Kind: SaveRecords}, s.distrust(f.Cause, before)
	if distrust.Fork, distrust.orders = &f, true; f.Unfilled {
		save.Fork = &f
	}
	return []Action{save, distrust, {Kind: Restart}}
}

// distrust spares the disks that a replica is using. Of any other, this host's records can't tell whether another server has gone on.
func (s Sight) distrust(why Cause, before []Action) Action {
	a := Action{Kind: Distrust}
	for _, c := range s.Copies {
		if !has(before, EndBackup, c.VM) {
			a.Keep = append(a.Keep, c.VM)
		}
	}
	for vm, cl := range s.Records.Claims {
		if why == OnDemand && cl.Node == s.Self.Name {
			a.Keep = append(a.Keep, vm)
		}
	}
	return a
}

// plan makes a history sort after all that this machine knows of, whatever the clocks say.
func (m *Machine) plan(s Sight, f Fork) *Fork {
	latest := slices.MaxFunc([]splitbrain.History{s.Self.History, m.latest}, splitbrain.History.Compare)
	f.Above, f.Decided = latest.Generation, latest.Decided
	if f.Cause != ByItself && f.Cause != OnDemand {
		f.Decided = DecidedAfter(s.Now, latest.Decided)
	}
	return &f
}

// DecidedAfter returns the time for a decision that is made now. It is later than an earlier one, even if this host's clock is behind.
func DecidedAfter(now, earlier time.Time) time.Time {
	return slices.MaxFunc([]time.Time{now.UTC(), earlier.Add(time.Nanosecond)}, time.Time.Compare)
}

// ForksOf returns what RecordForks stores, by VM. s has the records as they are by then.
//
// A copy that waits gets its claim as soon as the member is the only voter, which may be before the fork is recorded. A lost
// server may have won the same epoch in the old history. A registry.Fork with the new claim would say that it has not, and
// that server's disks would be overwritten. So the claim from before counts.
func (m *Machine) ForksOf(s Sight, f *Fork) map[string]registry.Fork {
	forks := map[string]registry.Fork{}
	for _, v := range s.Records.VMs {
		cl := s.Records.Claims[v.Name]
		if before, known := f.Claims[v.Name]; known && cl.Epoch > before.Epoch && cl.Node == s.Self.Name {
			if cl.Owner != before.Owner {
				m.attempts[v.Name] = registry.Claim{Epoch: cl.Epoch, Owner: cl.Owner}
			}
			cl = before
		}
		if v.Spec.MayFork() {
			forks[v.Name] = registry.Fork{Epoch: cl.Epoch, Claims: m.ForkAt(s, v.Name, cl).Claims}
		}
	}
	return forks
}

// ForkAt returns the registry.Fork of a VM that continues on this host after a claim.
//
// It has the claim that a copy on this host is waiting for, because that copy has either written nothing, or its disks have become
// the surviving data. If the lost server can't have won the next epoch, it has that epoch too, so that the disks of a copy which
// has only tried to claim it are not set aside. That is so if the primary runs here with the tie-breaker, or if that server was
// fenced while it was bound by a promise.
func (m *Machine) ForkAt(s Sight, vm string, cl registry.Claim) registry.Fork {
	c, here := s.Copy(vm)
	if here && c.State == control.Claiming && c.Token != cl.Owner {
		m.attempts[vm] = registry.Claim{Epoch: cl.Epoch + 1, Owner: c.Token}
	}
	f := registry.Fork{Claims: []registry.Claim{cl}}
	if unused, is := m.unused[vm]; here && cl.Reserved && c.Token == cl.Owner {
		f.Claims[0] = cl.Alone()
	} else if is && unused.Epoch == cl.Epoch && unused.Owner == cl.Owner {
		f.Claims[0] = registry.Claim{Epoch: cl.Epoch + 1, Node: s.Self.Name}
	}
	if tried := m.attempts[vm]; tried.Epoch == cl.Epoch+1 {
		f.Claims = append(f.Claims, tried)
	}
	return f
}
