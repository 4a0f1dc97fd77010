// SPDX-License-Identifier: Apache-2.0

package availability

import (
	"math"
	"slices"
	"time"

	"tandem/client"
)

// shortestOutage is the length from which a pause is an outage too. Shorter stretches of down time count in the totals, but are
// not listed: they arise where two servers notice the same change a moment apart.
const shortestOutage = Second

// Record is a VM's account of a period.
type Record struct {
	Account
	Begins Millis // of the whole record; 0 if it is empty. The time before it is not counted
}

// RecordOf joins the stored days of a period, and the accounts that the servers have not stored yet.
func RecordOf(first Day, days []Day, unstored ...Account) Record {
	var r Record
	for _, d := range days {
		r.Spans, r.Pauses, r.Unlisted = append(r.Spans, d.Spans...), append(r.Pauses, d.Pauses...), r.Unlisted+d.Unlisted
	}
	for _, a := range unstored {
		r.Account = r.With(a)
	}
	observed := r.Spans
	for _, p := range r.Pauses {
		if p.Length >= shortestOutage {
			r.Spans = r.Spans.Merge(Span{From: p.At - p.Length, To: p.At, State: client.StateDown, Weight: Certain, Cause: client.Cause(p.Kind)})
		}
	}
	for _, t := range []Timeline{observed, first.Spans} {
		if len(t) > 0 && (r.Begins == 0 || t[0].From < r.Begins) {
			r.Begins = t[0].From
		}
	}
	return r
}

// Seconds adds up the part of a period that the record covers.
func (r Record) Seconds(from, to time.Time) client.Seconds {
	if r.Begins == 0 {
		return client.Seconds{}
	}
	return r.Spans.Seconds(max(MillisOf(from), r.Begins), MillisOf(to))
}

// Report describes a period that begins at a midnight of its time zone. An outage at its end is ongoing if that end is the present.
func (r Record) Report(vm string, from, to time.Time, present bool) client.Availability {
	zone, begin, end := from.Location(), max(MillisOf(from), r.Begins), MillisOf(to)
	if r.Begins == 0 || begin > end {
		begin = end
	}
	a := client.Availability{VM: vm, From: begin.In(zone), Seconds: r.Seconds(from, to), Days: []client.ReportDay{}, Pauses: []client.Pause{},
		Outages: r.Spans.outages(begin, end, zone), UnlistedPauses: r.Unlisted}
	if last := len(a.Outages) - 1; last >= 0 {
		a.Outages[last].Ongoing = present && MillisOf(a.Outages[last].To) == end
	}
	for n := 0; ; n++ {
		day := DayBegins(from.Year(), from.Month(), from.Day()+n, zone)
		if !day.Before(to) {
			break
		}
		until := min(MillisOf(DayBegins(from.Year(), from.Month(), from.Day()+n+1, zone)), end)
		a.Days = append(a.Days, client.ReportDay{Date: day.Format(time.DateOnly), Seconds: r.Seconds(day, until.In(zone))})
	}
	for _, p := range r.Pauses {
		if MillisOf(from) <= p.At && p.At < end {
			isDown := slices.ContainsFunc(r.Spans.outages(p.At-max(p.Length, 1), p.At, zone), func(o client.Outage) bool { return o.State == client.StateDown })
			pause := client.Pause{Time: p.At.In(zone), Kind: p.Kind, Host: p.Host, Milliseconds: int64(p.Length), InOutage: isDown, Planned: p.Test || p.Kind == client.PauseMove}
			pause.Text = describePause(pause)
			a.Pauses = append(a.Pauses, pause)
		}
	}
	for at, o := range a.Outages {
		a.Outages[at].Text = describeOutage(o, explainCause)
	}
	a.TimesDown, a.Spared = Count(a)
	return a
}

// Protected returns the periods up to the present in which the VM served and was protected.
func (r Record) Protected(present time.Time) []client.Period {
	var protected Timeline
	for _, s := range r.Spans.Within(0, MillisOf(present)) {
		if s.sum().Protected == s.To-s.From {
			protected = protected.then(Span{From: s.From, To: s.To, State: client.StateServed})
		}
	}
	list := []client.Period{}
	for _, s := range protected {
		list = append(list, periodUntil(s.From.In(time.UTC), s.To.In(time.UTC), present))
	}
	return list
}

// Incidents returns the outages up to the present in which the VM was down. They are those of its Report.
func (r Record) Incidents(present time.Time) (list []client.Incident) {
	for _, o := range r.Spans.outages(r.Begins, MillisOf(present), time.UTC) {
		if o.State == client.StateDown {
			list = append(list, client.Incident{Time: o.From, Ended: periodUntil(o.From, o.To, present).To, Kind: client.IncidentOutage, Text: joinCauses(o.Causes, explainCause, ", then ")})
		}
	}
	return list
}

// periodUntil leaves a period open if it reaches the present.
func periodUntil(from, to, present time.Time) client.Period {
	if MillisOf(to) == MillisOf(present) {
		return client.Period{From: from}
	}
	return client.Period{From: from, To: to}
}

// outages lists the stretches of a period that were down or unobserved.
func (t Timeline) outages(from, to Millis, zone *time.Location) []client.Outage {
	list, done := []client.Outage{}, from
	add := func(state client.ServiceState, from, to, length Millis, cause client.Cause) {
		if length <= 0 {
			return
		}
		if n := len(list); n == 0 || list[n-1].State != state || MillisOf(list[n-1].To) != from {
			list = append(list, client.Outage{From: from.In(zone), State: state})
		}
		o := &list[len(list)-1]
		o.To, o.Seconds = to.In(zone), (Millis(math.Round(o.Seconds*float64(Second))) + length).seconds()
		if cause != "" && !slices.Contains(o.Causes, cause) {
			o.Causes = append(o.Causes, cause)
		}
	}
	for _, s := range t.Within(from, to) {
		add(client.StateUnobserved, done, s.From, s.From-done, "")
		done = s.To
		if s.isSum() {
			s.Cause = client.CauseIntermittent
		}
		add(client.StateDown, s.From, s.To, s.sum().Down, s.Cause)
	}
	add(client.StateUnobserved, done, to, to-done, "")
	return slices.DeleteFunc(list, func(o client.Outage) bool { return o.Seconds < shortestOutage.seconds() })
}
