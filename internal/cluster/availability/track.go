// SPDX-License-Identifier: Apache-2.0

package availability

import (
	"cmp"
	"math"
	"slices"

	"tandem/client"
)

const (
	// confirmTime is how long the status must call a VM down that this server has just seen serving. A failover may
	// look like an outage for a moment. Waiting costs nothing, because the outage is dated back.
	confirmTime = 3 * Second
	// longestGap bounds what is inferred about a time in which this server observed nothing. A longer gap is more likely a wrong clock.
	longestGap = 31 * OneDay
	// explainTime is how long after a gap the status may take to show that the VM has ended in it.
	explainTime = 60 * Second
	// shutdownTime is how long a guest may take to power off after it was asked to.
	shutdownTime = 300 * Second
)

// Track is one server's account of one VM. The server keeps it in a file, and removes what the cluster's record has got.
type Track struct {
	Account
	Last      Span   `json:"last"`                 // the newest state, and until when it is known
	DownSince Millis `json:"down_since,omitempty"` // of an outage that lasts
	Boot      uint64 `json:"boot"`                 // Sighting.Boot
	// Gap is a time in which this server observed nothing, with the last state before that time. It is kept until it is explained.
	Gap      Span   `json:"gap,omitzero"`
	Stopping Millis `json:"stopping,omitempty"` // when the guest was asked to shut down

	proven Millis // no answer confirms the served time after this moment yet, so that time is not stored
}

// Note adds a sighting, and reports whether more has changed than the end of the newest state.
func (t *Track) Note(s Sighting, now Millis) (changed bool) {
	if t.Last.To == 0 {
		t.Last, t.Boot = Span{From: now, To: now, State: client.StateUnobserved}, s.Boot
	}
	before, from, rebooted := *t, min(t.Last.To, now), s.Boot != t.Boot
	served := t.Last.State == client.StateServed
	unconfirmed := s.State == client.StateDown && s.Weight == Inferred && now-from < confirmTime
	switch {
	case t.Last.State == client.StateOff && s.State == "" && s.Alone: // it may have been started, so this becomes a gap
		return false
	case now-from > s.MaxAge, served && rebooted:
		if t.Gap.State == "" {
			t.Gap = Span{From: max(from, now-longestGap), State: t.Last.State}
		}
		t.Gap.To, t.Last, from = now, Span{From: now, To: now, State: client.StateUnobserved}, now
	case served && (s.State == "" || unconfirmed):
		return false
	}
	if 0 < s.Checked && s.Checked < t.Gap.To { // the report of a server that is gone outlives it until etcd has had a quorum for some seconds
		s.State = ""
	}
	t.explainGap(s, rebooted, now)
	if s.State == client.StateServed {
		t.serve(s, from, now)
	} else {
		t.lapse(s, from, now)
	}
	t.Boot, t.Account = s.Boot, t.Bounded()
	newState := !t.Last.sameState(before.Last) || t.Last.From != before.Last.From
	return newState || t.Gap != before.Gap || rebooted
}

// explainGap fills the gap once it is clear what has happened in it. If the VM has simply kept running, the gap stays unobserved.
func (t *Track) explainGap(s Sighting, rebooted bool, now Millis) {
	gap := t.Gap
	seenServing := s.State == client.StateServed && s.Weight != Inferred
	switch {
	case gap.State == "":
	case gap.State == client.StateOff:
		if s.Told+Second > gap.From && (rebooted || s.State != client.StateOff) { // it was started meanwhile
			gap.To = min(gap.To, s.Told)
		}
		t.Spans = t.Spans.Merge(gap)
	case rebooted || s.Gone:
		t.Spans = t.Spans.Merge(Span{From: gap.From, To: now, State: client.StateDown, Cause: client.CauseCopiesLost})
		t.DownSince = min(cmp.Or(t.DownSince, gap.From), gap.From)
	case now-gap.To < explainTime && s.State != client.StateOff && !seenServing:
		return
	}
	t.Gap = Span{}
}

// serve adds the time up to a sighting in which the VM serves. An outage ends with the first answer after it.
func (t *Track) serve(s Sighting, from, now Millis) {
	switch last := t.Last; {
	case last.State != client.StateServed:
		last.From, last.To = from, min(max(from, s.Resumed), now)
		if s.Missed {
			last.To = min(max(t.Last.From, s.Resumed), now)
		}
		from = last.To
		if last.From < last.To {
			t.extend(last)
		}
	case s.Missed: // an outage has begun and ended since the last sighting
		began := min(from, cmp.Or(s.Broke, from))
		from = min(max(began, s.Resumed), now)
		t.extend(Span{From: began, To: from, State: client.StateDown, Weight: Seen, Cause: s.Cause})
	}
	t.extend(Span{From: from, To: now, State: s.State, Weight: s.Weight, Protected: s.Protected})
	t.proven = s.Passed
}

// lapse adds the time up to any other sighting. An outage begins with the last answer before it.
func (t *Track) lapse(s Sighting, from, now Millis) {
	switch {
	case s.State == "":
		s.State, s.Cause = t.Last.State, t.Last.Cause
	case s.Missed && t.Last.State == client.StateServed:
		from = min(from, cmp.Or(s.Broke, from))
	}
	t.extend(Span{From: from, To: now, State: s.State, Weight: s.Weight, Cause: s.Cause})
	if s.Weight == Certain {
		t.Spans = t.Spans.Merge(Span{From: max(t.DownSince, now-explainTime, s.Told), To: now, State: client.StateDown, Weight: Certain, Cause: s.Cause})
	}
	if s.State == client.StateOff && t.Stopping != 0 {
		if now-t.Stopping < shutdownTime {
			t.Spans = t.Spans.Merge(Span{From: t.Stopping, To: now, State: client.StateOff, Weight: Seen})
		}
		t.Stopping = 0
	}
}

// extend makes a span the newest, and drops what this server had believed of its time.
func (t *Track) extend(s Span) {
	t.Spans = t.Spans.Within(0, s.From).then(s)
	switch {
	case s.State == client.StateServed, s.State == client.StateOff:
		t.DownSince = 0
	case s.State == client.StateDown && t.DownSince == 0:
		t.DownSince = s.From
	}
	if t.Last.sameState(s) && t.Last.To == s.From {
		s.From = t.Last.From
	}
	t.Last = s
}

// Resume continues a track from a file. The last state is known to have lasted until the server's last observation.
func (t *Track) Resume(observedUntil Millis) {
	if rest := t.Last; rest.To != 0 && rest.To < observedUntil && observedUntil-rest.To < longestGap {
		rest.From, rest.To = rest.To, observedUntil
		t.extend(rest)
	}
}

// Settled returns what no later sighting can take back, and the time at which that ends.
func (t *Track) Settled() (a Account, until Millis) {
	a, until = t.Account, t.Last.To
	if t.Last.State == client.StateServed {
		until = min(until, t.proven)
	}
	a.Spans = a.Spans.Within(0, until)
	return a, until
}

// Forget removes what Settled has returned. Spans that were merged into that time meanwhile stay.
func (t *Track) Forget(stored Account, until Millis) {
	rest := Account{Unlisted: max(0, t.Unlisted-stored.Unlisted)}
	for _, s := range t.Spans {
		if past := s.within(0, until); slices.Contains(stored.Spans, past) {
			s = s.within(until, math.MaxInt64)
		}
		rest.Spans = rest.Spans.then(s)
	}
	for _, p := range t.Pauses {
		if !slices.Contains(stored.Pauses, p) {
			rest.Pauses = append(rest.Pauses, p)
		}
	}
	t.Account = rest
}
