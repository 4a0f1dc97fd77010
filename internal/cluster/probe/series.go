// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

const (
	askEvery = 5 * time.Second
	// AskTime is how long a question waits for its answer. It is also the pause while a result is about to change.
	AskTime = 2 * time.Second
	// askSteady is longer than two hosts can disagree about a station that has stopped answering both, or has begun again.
	askSteady = 12 * time.Second
)

// seriesKey identifies a series. A series about a guest ends with its primary, because the guest has to answer again after a move.
// A series about a LAN is shared by all VMs on that LAN.
type seriesKey struct {
	test      client.Test
	vm, owner string
	segment   registry.Segment
	lan       LAN
	number    int // the port or the size
}

// series holds the results of one question that is repeated.
type series struct {
	steadiness
	boot         boot // it is followed only for questions to the guest
	last         Outcome
	answering    []registry.Station // when it last passed
	passed       time.Time
	interruption interruption
	missed       int  // in a row
	refused      bool // the last missed question was refused
	confirmed    int  // outcomes since the result has changed, or a related test has begun to pass
	passing      int  // how many related tests pass; see watch.ask

	asked, used time.Time
	running     bool
}

// note records an outcome. It matters at which addresses a guest answers, but one neighbour is as good as another.
func (s *series) note(o Outcome, ofGuest bool, now time.Time) {
	s.running, s.last = false, o
	s.boot.streak.note(len(o.Answering) == 0 && !o.Impossible, now)
	s.confirmed++
	if len(o.Answering) == 0 {
		s.missed, s.refused = s.missed+1, o.Refused
		return
	}
	if ofGuest && !slices.Equal(o.Answering, s.answering) {
		s.since = now
	}
	s.interruption.pass(s.passed, s.fails(), now)
	s.missed, s.passed, s.answering = 0, now, o.Answering
	s.boot.proven = true
}

// fails reports whether the last question was refused, or the last two were missed.
func (s *series) fails() bool { return s.missed > 1 || s.missed == 1 && s.refused }

// finding sums the series up. A single missed question does not count, because a packet may have been lost.
// before says whether the test has passed before this series.
func (s *series) finding(before bool, now time.Time) registry.Finding {
	f := registry.Finding{Result: client.Pending, At: s.passed.UTC(), Routed: s.last.Routed}
	switch {
	case s.missed > 1 && s.passed.IsZero() && !before:
		f.Result, f.Refused = client.Ignored, s.last.Refused
	case s.missed > 1:
		f.Result, f.Refused, f.Earlier = client.Failed, s.last.Refused, s.passed.IsZero()
	case s.boot.proven:
		f.Result = client.Passed
	default:
		f.Earlier = !s.passed.IsZero()
	}
	if f.Result != s.result {
		s.confirmed = 0
	}
	f.Steady = s.lasted(f.Result, now) >= askSteady && s.confirmed > 1 && s.missed != 1
	return f
}

// isDue reports whether it is time to ask again. A result that is settled is checked after the given pause.
func (s *series) isDue(pause time.Duration, now time.Time) bool {
	if s.missed == 1 || s.missed > 1 && s.confirmed < 2 {
		pause = min(pause, AskTime)
	}
	return !s.running && now.Sub(s.asked) >= pause
}

// steadiness tells how long a result has lasted.
type steadiness struct {
	result client.Result
	since  time.Time
}

// lasted notes the current result, and returns for how long it has been the same.
func (s *steadiness) lasted(r client.Result, now time.Time) time.Duration {
	if r != s.result {
		s.result, s.since = r, now
	}
	return now.Sub(s.since)
}
