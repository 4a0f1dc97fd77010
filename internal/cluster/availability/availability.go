// SPDX-License-Identifier: Apache-2.0

// Package availability is the record of when each VM has served its clients. It reads no clock and touches nothing.
//
//	a server's own tests, the status ─► Sighting ─► Track ─┐
//	another server's ─────────────────► Sighting ─► Track ─┴─ Merge ─► a Day in etcd ─► Record ─► client.Report
//
// No server sees everything, and any of them may lose its power or its network. So each one keeps its own account, and
// merges that into the cluster's record whenever it can. Where two accounts differ, the stronger evidence wins. Merging
// gives the same result in any order and any number of times, so the servers need not agree on who writes, or when.
// Time that no account covers is unobserved.
//
// # Why does every server keep its own account of outages?
//
// One elected recorder would be missing just when it matters: it may be the server that has lost its power, or etcd may
// have no quorum while the pair serves on. Writing each observation to etcd would wear out the witness's drive. So each
// server keeps its account locally, and the accounts are merged by the strength of their evidence, which needs no order
// and no agreement. The record is not derived from the status, because the status waits for several failures in a row,
// and misses short outages.
package availability

import (
	"cmp"
	"slices"
	"time"

	"tandem/client"
)

// Millis is a Unix time or a duration, in milliseconds.
type Millis int64

// The units of Millis.
const (
	Second Millis = 1000
	OneDay        = 24 * 3600 * Second
)

// MillisOf converts a time.
func MillisOf(t time.Time) Millis { return Millis(t.UnixMilli()) }

// In converts a Unix time.
func (m Millis) In(zone *time.Location) time.Time { return time.UnixMilli(int64(m)).In(zone) }

func (m Millis) seconds() float64 { return float64(m) / float64(Second) }

// Weight is the strength of the evidence for a span.
type Weight uint8

// The weights, from the weakest.
const (
	Inferred Weight = iota // from the status, or from what came before and after
	Seen                   // by the server's own tests
	Certain                // clients were not served, although some server's test may have passed
)

// Span is a stretch of time in one state. It is stored, so its names are a format.
type Span struct {
	From      Millis              `json:"from"`
	To        Millis              `json:"to"`
	State     client.ServiceState `json:"state,omitempty"`
	Weight    Weight              `json:"weight,omitempty"`
	Protected bool                `json:"protected,omitempty"`
	Cause     client.Cause        `json:"cause,omitempty"`
	// Sum stands for several spans that did not fit into the record. Such a span has no state, and is never replaced.
	Sum Sum `json:"sum,omitzero"`
}

// Sum is the time in each state. The rest of its period was unobserved.
type Sum struct {
	Served    Millis `json:"served,omitempty"`
	Down      Millis `json:"down,omitempty"`
	Off       Millis `json:"off,omitempty"`
	Protected Millis `json:"protected,omitempty"`
}

func (a Sum) plus(b Sum) Sum {
	return Sum{a.Served + b.Served, a.Down + b.Down, a.Off + b.Off, a.Protected + b.Protected}
}

func (s Span) isSum() bool { return s.State == "" }

func (s Span) sum() (sum Sum) {
	switch length := s.To - s.From; s.State {
	case client.StateServed:
		sum.Served = length
		if s.Protected {
			sum.Protected = length
		}
	case client.StateDown:
		sum.Down = length
	case client.StateOff:
		sum.Off = length
	default:
		sum = s.Sum
	}
	return sum
}

// within returns the part of a span that lies in a period. It is empty if To is not after From.
func (s Span) within(from, to Millis) Span {
	whole := s.To - s.From
	s.From, s.To = max(s.From, from), min(s.To, to)
	if part := s.To - s.From; s.isSum() && 0 < part && part < whole {
		share := func(m Millis) Millis { return Millis(float64(m) * float64(part) / float64(whole)) }
		s.Sum = Sum{share(s.Sum.Served), share(s.Sum.Down), share(s.Sum.Off), share(s.Sum.Protected)}
	}
	return s
}

// sameState reports whether two spans differ only in their times.
func (s Span) sameState(other Span) bool {
	s.From, s.To = other.From, other.To
	return s == other && !s.isSum()
}

// beats reports whether a span replaces another. One server that was answered outweighs one that was not, because
// that server's own network may be at fault.
func (s Span) beats(other Span) bool {
	rank := func(s Span) int {
		switch {
		case s.Protected:
			return 4
		case s.State == client.StateServed:
			return 3
		case s.State == client.StateOff:
			return 1
		case s.Weight == Inferred && s.Cause != client.CauseCopiesLost: // a server has read it in the status, while another has guessed "off" afterwards
			return 2
		}
		return 0
	}
	return !s.isSum() && !other.isSum() && cmp.Or(cmp.Compare(s.Weight, other.Weight), cmp.Compare(rank(s), rank(other)), cmp.Compare(s.Cause, other.Cause)) > 0
}

// Timeline is spans in the order of time, which do not overlap. Its methods leave it unchanged.
type Timeline []Span

// Within returns the part that lies in a period.
func (t Timeline) Within(from, to Millis) (part Timeline) {
	for _, s := range t {
		part = part.then(s.within(from, to))
	}
	return part
}

// then appends a span in place, and joins it to the last one if it continues that span.
func (t Timeline) then(s Span) Timeline {
	switch last := len(t) - 1; {
	case s.To <= s.From, s.State == client.StateUnobserved:
	case last >= 0 && t[last].To == s.From && t[last].sameState(s):
		t[last].To = s.To
	default:
		t = append(t, s)
	}
	return t
}

// Merge adds spans wherever the timeline has a hole, or weaker evidence.
func (t Timeline) Merge(spans ...Span) Timeline {
	for _, s := range spans {
		t = t.merge(s)
	}
	return t
}

func (t Timeline) merge(s Span) Timeline {
	next, done := make(Timeline, 0, len(t)+2), s.From
	for _, old := range t {
		next = next.then(s.within(done, old.From))
		overlaps := old.To > s.From && old.From < s.To && s.From < s.To
		if overlaps && s.beats(old) {
			next = next.then(old.within(old.From, s.From)).then(s.within(old.From, old.To)).then(old.within(s.To, old.To))
		} else {
			next = next.then(old)
		}
		done = max(done, old.To)
	}
	return next.then(s.within(done, s.To))
}

// condensed returns a timeline of at most the given number of spans. It sums up the shortest neighbours, so long outages keep their times and all totals stay exact.
func (t Timeline) condensed(most int) Timeline {
	if len(t) > most {
		t = slices.Clone(t)
	}
	for len(t) > most {
		at := 0
		for i := range len(t) - 1 {
			if t[i+1].To-t[i].From < t[at+1].To-t[at].From {
				at = i
			}
		}
		t = slices.Replace(t, at, at+2, Span{From: t[at].From, To: t[at+1].To, Sum: t[at].sum().plus(t[at+1].sum())})
	}
	return t
}

// Seconds adds up a period.
func (t Timeline) Seconds(from, to Millis) client.Seconds {
	var sum Sum
	for _, s := range t.Within(from, to) {
		sum = sum.plus(s.sum())
	}
	return client.Seconds{Served: sum.Served.seconds(), Down: sum.Down.seconds(), Off: sum.Off.seconds(), Protected: sum.Protected.seconds(),
		Unobserved: max(0, to-from-sum.Served-sum.Down-sum.Off).seconds()}
}
