// SPDX-License-Identifier: Apache-2.0

// Package bisect finds the second of a VM's history at which a check begins to fail.
//
// # Why does bisect check the moments of --good and --bad only once?
//
// The user and the check already agree on those. A moment that the search has found rests on one answer, so it is
// checked again.
package bisect

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"tandem/client"
)

// Verdict is what a check says of a moment.
type Verdict string

// The verdicts.
const (
	Good    Verdict = "good"
	Bad     Verdict = "bad"
	Skipped Verdict = "skipped" // the check can't tell
)

// Step is one run of the check.
type Step struct {
	Time    time.Time `json:"time"`
	Verdict Verdict   `json:"verdict"`
	Detail  string    `json:"detail,omitempty"` // such as the end of what the check has printed
}

// Result has the last good moment and the first bad one. They are more than a second apart if the archive has a gap between them,
// or the check could not tell there.
type Result struct {
	Good  time.Time `json:"good"`
	Bad   time.Time `json:"bad"`
	Steps []Step    `json:"steps"`
}

// History is the moments that can be tried.
type History struct {
	Stretches []client.Stretch
	// Quick returns one between two times that costs less than others, or zero.
	Quick func(from, until time.Time) time.Time
}

// maxSkips is how many moments between the two ends may be skipped before the search ends.
const maxSkips = 16

// Query is the stretch of a search.
type Query struct {
	Good, Bad time.Time
	// Latest says that Bad is only the end of the history. If the check can't tell there, as after a stop, an earlier moment stands in.
	Latest bool
}

// maxRetractions is how many verdicts may turn out wrong before the check counts as unreliable.
const maxRetractions = 3

// search is the state of a Search.
type search struct {
	Result
	history  History
	check    func(time.Time) (Step, error)
	verdicts map[time.Time]Verdict // the newest of each moment, by its time in UTC
}

// Search confirms both ends, narrows them down, and checks the last pair again. After an error the Result has how far it has come.
func Search(history History, q Query, check func(time.Time) (Step, error)) (Result, error) {
	s := &search{Result{Good: q.Good, Bad: q.Bad}, history, check, map[time.Time]Verdict{}}
	err := s.confirmEnds(q.Latest)
	for retractions := 0; err == nil; retractions++ {
		if err = s.narrow(); err != nil {
			break
		}
		var holds bool
		if holds, err = s.confirmPair(q); holds {
			break
		}
		if err == nil && retractions == maxRetractions {
			err = errUnreliable
		}
	}
	return s.Result, err
}

var errUnreliable = errors.New("the check gives different answers for the same moment: let it exit with 125 when it can't tell, such as when it can't connect")

func (s *search) try(t time.Time) (Step, error) {
	step, err := s.check(t)
	if err == nil {
		s.Steps, s.verdicts[t.UTC()] = append(s.Steps, step), step.Verdict
	}
	return step, err
}

func (s *search) confirmEnds(latest bool) error {
	step, err := s.try(s.Good)
	if err != nil || step.Verdict != Good {
		return cmp.Or(err, wrongEnd(Good, step))
	}
	step, err = s.try(s.Bad)
	for end, back := s.Bad, time.Second/4; err == nil && latest && step.Verdict == Skipped; back *= 2 { // it was off, or shutting down
		earlier := s.history.atOrBefore(end.Add(-back))
		if !earlier.After(s.Good) {
			break
		}
		if earlier.Before(s.Bad) {
			s.Bad = earlier
			step, err = s.try(s.Bad)
		}
	}
	if err != nil || step.Verdict != Bad {
		return cmp.Or(err, wrongEnd(Bad, step))
	}
	return nil
}

func wrongEnd(end Verdict, step Step) error {
	return fmt.Errorf("the moment of --%s is %s: choose another time, or correct the check", end, step.Verdict)
}

// atOrBefore returns the latest moment that is not after a time, or zero.
func (h History) atOrBefore(t time.Time) (best time.Time) {
	for _, s := range h.Stretches {
		if last := slices.MinFunc([]time.Time{t, s.Until}, time.Time.Compare); !last.Before(s.From) && last.After(best) {
			best = last
		}
	}
	return best
}

func (s *search) narrow() error {
	for t := s.next(); !t.IsZero(); t = s.next() {
		switch step, err := s.try(t); {
		case err != nil:
			return err
		case step.Verdict == Good:
			s.Good = t
		case step.Verdict == Bad:
			s.Bad = t
		}
	}
	return nil
}

// confirmPair checks both moments again. One wrong answer, such as after a connection that failed, leads a bisection to a pair of which it
// is one end. If so, that end moves out to the next moment that has its verdict. A moment that the user has named is not checked again,
// because the user and the check already agree on it.
func (s *search) confirmPair(q Query) (holds bool, err error) {
	for _, end := range []Step{{Time: s.Good, Verdict: Good}, {Time: s.Bad, Verdict: Bad}} {
		if end.Time.Equal(q.Good) || end.Time.Equal(q.Bad) && !q.Latest {
			continue
		}
		step, err := s.try(end.Time)
		if err != nil {
			return false, err
		}
		if step.Verdict != end.Verdict {
			return false, s.findEnds()
		}
	}
	return true, nil
}

// findEnds takes the first bad moment, and the last good one before it.
func (s *search) findEnds() error {
	var good time.Time
	for _, t := range slices.SortedFunc(maps.Keys(s.verdicts), time.Time.Compare) {
		if s.verdicts[t] == Good {
			good = t
		} else if s.verdicts[t] == Bad && !good.IsZero() {
			s.Good, s.Bad = good, t
			return nil
		}
	}
	return errUnreliable
}

// next returns the middle of the longest span that has not been tried, or zero. Skipped moments tend to lie together, as in
// a reboot, so the spans at the two ends come first.
func (s *search) next() time.Time {
	var tried []time.Time
	for t := range s.verdicts {
		if !t.Before(s.Good) && !t.After(s.Bad) {
			tried = append(tried, t)
		}
	}
	slices.SortFunc(tried, time.Time.Compare)
	var best time.Time
	var longest time.Duration
	for i := 1; i < len(tried) && len(tried) < maxSkips+2; i++ {
		span := time.Duration(1)
		if i == 1 || i == len(tried)-1 {
			span = tried[i].Sub(tried[i-1])
		}
		if t := between(s.history, tried[i-1], tried[i]); !t.IsZero() && span > longest {
			best, longest = t, span
		}
	}
	return best
}

// between returns the whole second, or the end of a stretch, that is nearest to the middle of two times or to a quick moment.
// It is zero if there is none.
func between(history History, from, until time.Time) (best time.Time) {
	middle := from.Add(until.Sub(from) / 2).Round(time.Second)
	if quick := history.Quick(from, until); quick.After(from) && quick.Before(until) {
		middle = quick
	}
	for _, s := range history.Stretches {
		t := middle
		if t.Before(s.From) {
			t = s.From
		} else if t.After(s.Until) {
			t = s.Until
		}
		if t.After(from) && t.Before(until) && t.Sub(middle).Abs() < best.Sub(middle).Abs() {
			best = t
		}
	}
	return best
}
