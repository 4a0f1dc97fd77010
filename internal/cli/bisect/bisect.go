// SPDX-License-Identifier: Apache-2.0

// Package bisect finds the second of a VM's history at which a check begins to fail.
package bisect

import (
	"fmt"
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

// Search confirms both ends, and then narrows them down. After an error the Result has how far it has come.
func Search(history History, good, bad time.Time, check func(time.Time) (Step, error)) (Result, error) {
	r := Result{Good: good, Bad: bad}
	for _, end := range []Step{{Time: good, Verdict: Good}, {Time: bad, Verdict: Bad}} {
		step, err := check(end.Time)
		if err != nil {
			return r, err
		}
		if r.Steps = append(r.Steps, step); step.Verdict != end.Verdict {
			return r, fmt.Errorf("the moment of --%s is %s: choose another time, or correct the check", end.Verdict, step.Verdict)
		}
	}
	for t := r.next(history); !t.IsZero(); t = r.next(history) {
		step, err := check(t)
		if err != nil {
			return r, err
		}
		switch r.Steps = append(r.Steps, step); step.Verdict {
		case Good:
			r.Good = t
		case Bad:
			r.Bad = t
		case Skipped:
		}
	}
	return r, nil
}

// next returns the middle of the longest span that has not been tried, or zero. Skipped moments tend to lie together, as in
// a reboot, so the spans at the two ends come first.
func (r Result) next(history History) time.Time {
	var tried []time.Time
	for _, s := range r.Steps {
		if !s.Time.Before(r.Good) && !s.Time.After(r.Bad) {
			tried = append(tried, s.Time)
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
		if t := between(history, tried[i-1], tried[i]); !t.IsZero() && span > longest {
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
