// SPDX-License-Identifier: Apache-2.0

package fork

import (
	"maps"
	"slices"
	"time"

	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/observe"
)

const (
	// CallLife is how long an incoming peer query counts as an answer, for a machine that can't be called back, such as a witness.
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

// PeerQuery is one round of questions to the other servers. The caller fills in Asked and Reports.
type PeerQuery struct {
	Asked   []string // the servers that were asked, without the removed ones
	Reports []splitbrain.Report

	sight       Sight // at its beginning
	starts      int
	withRemoved bool
}

// doubt is a decision that is not certain yet.
type doubt struct {
	step    splitbrain.Step
	since   time.Time
	history splitbrain.History
	reports []splitbrain.Report
}

// Call begins a peer query.
func (m *Machine) Call(s Sight) PeerQuery {
	isDue := m.askedRemoved.IsZero() || !s.Self.History.Decided.IsZero() && s.Now.Sub(m.askedRemoved) > askRemovedEvery
	c := PeerQuery{sight: s, starts: m.starts, withRemoved: !s.Since.IsZero() && !s.Self.Witness && (isDue || m.decision.Split != "")}
	if c.withRemoved {
		m.askedRemoved = s.Now
	}
	return c
}

// Asks reports whether a server is to be asked. None is while all is well, so peer queries cause no traffic in a healthy cluster.
func (c PeerQuery) Asks(server string, removed bool) bool {
	if removed {
		return c.withRemoved
	}
	s := c.sight
	_, up := s.Records.Alive[server]
	hasVerifiedQuorum := s.Self.Quorum && s.Seated && s.Now.Sub(s.Since) >= askAllTime // a removed spare never misses its leader
	return !hasVerifiedQuorum || !up && !s.Self.Witness
}

// Heard takes the answers to a peer query.
func (m *Machine) Heard(s Sight, c PeerQuery) []Action {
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
	case d.Step == splitbrain.Continue:
		return append(actions, s.becomeOnlyVoter(Fork{Cause: ByItself}, actions)...)
	case s.Since.IsZero():
		m.due = &d
	case d.Step != splitbrain.Stay:
		m.due = &d
		actions = append(actions, Action{Kind: SaveRecords}, Action{Kind: Restart})
	}
	return actions
}

// decide is splitbrain.Decide, but the step is Stay until a doubtful one has lasted.
func (m *Machine) decide(s Sight, reports []splitbrain.Report) splitbrain.Decision {
	d := splitbrain.Decide(s.Self, reports)
	if was := m.doubt; was != nil && was.step == splitbrain.RolledBack { // a member that only lags reaches the revision of those reports
		if again := splitbrain.Decide(s.Self, was.reports); again.Step == splitbrain.RolledBack {
			d = again
		} else {
			m.doubt = nil
		}
	}
	if s.Removed && !slices.ContainsFunc(reports, func(r splitbrain.Report) bool { return r.Relation == splitbrain.Known && !r.Witness }) {
		d.Step = splitbrain.Leave
	}
	if d.Step != splitbrain.RolledBack && d.Step != splitbrain.Continue {
		m.doubt = nil
		return d
	}
	if m.doubt == nil || m.doubt.step != d.Step || m.doubt.history.Compare(s.Self.History) != 0 {
		m.doubt = &doubt{d.Step, s.Now, s.Self.History, reports}
	}
	if s.Now.Sub(m.doubt.since) < doubtTime {
		d.Step = splitbrain.Stay
	} else {
		m.doubt = nil
	}
	return d
}

func (m *Machine) noteLatest(reports []splitbrain.Report) {
	for _, r := range reports {
		if r.Relation == splitbrain.Known && r.History.Compare(m.latest) > 0 {
			m.latest = r.History
		}
	}
}

// endings ends the copies that must not outlive a decision. A copy stays if both histories agree on its VM's claim.
func (s Sight) endings(d splitbrain.Decision) (actions []Action) {
	for _, c := range s.Copies {
		theirs, _ := d.To.VM(c.VM)
		agreed := theirs.Owner == c.Token || theirs.Owner == s.Records.Claims[c.VM].Owner && c.Role != observe.RolePrimary
		isOver := d.Step == splitbrain.GiveWay && (!agreed || d.To.History.Cluster != s.Self.History.Cluster)
		if isOver || d.Step == splitbrain.Leave || slices.Contains(d.End, c.VM) {
			actions = append(actions, Action{Kind: EndCopy, VM: c.VM, Token: c.Token})
		}
	}
	return actions
}
