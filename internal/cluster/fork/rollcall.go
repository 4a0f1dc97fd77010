// SPDX-License-Identifier: Apache-2.0

package fork

import (
	"maps"
	"slices"
	"time"

	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/split"
)

const (
	// CallLife is how long an incoming roll call counts as an answer, for a machine that can't be called back, such as a witness.
	CallLife = 4 * time.Second
	// askAllTime is how long after its member's start a machine asks all servers, even those that seem to be up. The records may
	// still have the leases of servers that are off.
	askAllTime = 20 * time.Second
	// doubtTime separates the two decisions that must agree before a log is discarded or replaced, although no later history was
	// found. A member that has only just started catches up in that time.
	doubtTime = 3 * time.Second
	// askRemovedEvery is how often a cluster that has forked asks the servers that it has removed, because they may have
	// continued alone since. Any other cluster asks them only when a daemon starts.
	askRemovedEvery = 30 * time.Second
)

// RollCall is one round of questions to the other servers. The caller fills in Asked and Reports.
type RollCall struct {
	Asked   []string // the servers that were asked, without the removed ones
	Reports []split.Report

	sight       Sight // at its beginning
	starts      int
	withRemoved bool
}

// doubt is a decision that is not certain yet.
type doubt struct {
	step    split.Step
	since   time.Time
	history split.History
	reports []split.Report
}

// Call begins a roll call.
func (m *Machine) Call(s Sight) RollCall {
	isDue := m.askedRemoved.IsZero() || !s.Self.History.Decided.IsZero() && s.Now.Sub(m.askedRemoved) > askRemovedEvery
	c := RollCall{sight: s, starts: m.starts, withRemoved: !s.Since.IsZero() && !s.Self.Witness && (isDue || m.decision.Split != "")}
	if c.withRemoved {
		m.askedRemoved = s.Now
	}
	return c
}

// Asks reports whether a server is to be asked. None is while all is well, so roll calls cause no traffic in a healthy cluster.
func (c RollCall) Asks(server string, removed bool) bool {
	if removed {
		return c.withRemoved
	}
	s := c.sight
	_, up := s.Records.Alive[server]
	hasVerifiedQuorum := s.Self.Quorum && s.Seated && s.Now.Sub(s.Since) >= askAllTime // a removed spare never misses its leader
	return !hasVerifiedQuorum || !up && !s.Self.Witness
}

// Heard takes the answers to a roll call.
func (m *Machine) Heard(s Sight, c RollCall) []Action {
	isOutdated := c.starts != m.starts || !c.sight.Since.Equal(s.Since) || c.sight.Self.History.Compare(s.Self.History) != 0
	if isOutdated || m.isForking(s) {
		return nil
	}
	d := m.decide(s, c.Reports)
	m.decision = d
	m.noteLatest(c.Reports)
	maps.DeleteFunc(m.confirmed, func(name string, _ time.Time) bool { return slices.Contains(d.Heard, name) })
	// If a server is silent, wait until a cluster that was recovered from this one has had time to call. Its address is unknown here.
	allAnswered := !slices.ContainsFunc(c.Asked, func(name string) bool { return !slices.Contains(d.Heard, name) })
	m.mayStart = !s.Since.IsZero() && (allAnswered || s.Now.Sub(m.began) > CallLife)

	actions := s.endings(d)
	switch {
	case d.Step == split.Continue:
		return append(actions, s.becomeOnlyVoter(Fork{Cause: ByItself}, actions)...)
	case s.Since.IsZero():
		m.due = &d
	case d.Step != split.Stay:
		m.due = &d
		actions = append(actions, Action{Kind: SaveRecords}, Action{Kind: Restart})
	}
	return actions
}

// decide is split.Decide, but the step is Stay until a doubtful one has lasted.
func (m *Machine) decide(s Sight, reports []split.Report) split.Decision {
	d := split.Decide(s.Self, reports)
	if was := m.doubt; was != nil && was.step == split.RolledBack { // a member that only lags reaches the revision of those reports
		if again := split.Decide(s.Self, was.reports); again.Step == split.RolledBack {
			d = again
		} else {
			m.doubt = nil
		}
	}
	if s.Removed && !slices.ContainsFunc(reports, func(r split.Report) bool { return r.Relation == split.Known && !r.Witness }) {
		d.Step = split.Leave
	}
	if d.Step != split.RolledBack && d.Step != split.Continue {
		m.doubt = nil
		return d
	}
	if m.doubt == nil || m.doubt.step != d.Step || m.doubt.history.Compare(s.Self.History) != 0 {
		m.doubt = &doubt{d.Step, s.Now, s.Self.History, reports}
	}
	if s.Now.Sub(m.doubt.since) < doubtTime {
		d.Step = split.Stay
	} else {
		m.doubt = nil
	}
	return d
}

func (m *Machine) noteLatest(reports []split.Report) {
	for _, r := range reports {
		if r.Relation == split.Known && r.History.Compare(m.latest) > 0 {
			m.latest = r.History
		}
	}
}

// endings ends the copies that must not outlive a decision. A copy stays if both histories agree on its VM's claim.
func (s Sight) endings(d split.Decision) (actions []Action) {
	for _, c := range s.Copies {
		theirs, _ := d.To.VM(c.VM)
		agreed := theirs.Owner == c.Token || theirs.Owner == s.Records.Claims[c.VM].Owner && c.Role != observe.RolePrimary
		isOver := d.Step == split.GiveWay && (!agreed || d.To.History.Cluster != s.Self.History.Cluster)
		if isOver || d.Step == split.Leave || slices.Contains(d.End, c.VM) {
			actions = append(actions, Action{Kind: EndCopy, VM: c.VM, Token: c.Token})
		}
	}
	return actions
}
