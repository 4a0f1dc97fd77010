// SPDX-License-Identifier: Apache-2.0

package availability

import (
	"cmp"
	"errors"
	"slices"

	"tandem/client"
)

// These limits bound a VM's record.
const (
	KeptDays  = 5 * 366
	maxSpans  = 250 // of a day
	maxPauses = 100 // of a day
	maxName   = 64  // bytes of a cause, a kind or a host
)

// Account is what is known of a VM for some time, by one server or by the cluster.
type Account struct {
	Spans  Timeline `json:"spans,omitempty"`
	Pauses []Pause  `json:"pauses,omitempty"` // the oldest first
	// Unlisted counts the pauses that did not fit, which were the shortest.
	Unlisted int `json:"unlisted,omitempty"`
}

// Pause is a client.Pause as it is stored.
type Pause struct {
	At     Millis           `json:"at"`
	Kind   client.PauseKind `json:"kind"`
	Host   string           `json:"host"`
	Epoch  uint64           `json:"epoch"` // the epoch that began with the pause, which identifies it
	Length Millis           `json:"length,omitempty"`
	Test   bool             `json:"test,omitempty"` // somebody has asked for this failover
}

// With adds what another account knows.
func (a Account) With(other Account) Account {
	a.Spans, a.Pauses, a.Unlisted = a.Spans.Merge(other.Spans...), slices.Clone(a.Pauses), max(a.Unlisted, other.Unlisted)
	for _, p := range other.Pauses {
		if at := slices.IndexFunc(a.Pauses, func(q Pause) bool { return q.Epoch == p.Epoch && q.Kind == p.Kind }); at < 0 {
			a.Pauses = append(a.Pauses, p)
		} else if p.Test { // another server may have stored the pause without that mark
			a.Pauses[at].Test = true
		}
	}
	slices.SortStableFunc(a.Pauses, func(p, q Pause) int { return cmp.Compare(p.At, q.At) })
	return a
}

// Bounded makes an account fit into the record of one day.
func (a Account) Bounded() Account {
	a.Spans = a.Spans.condensed(maxSpans)
	for len(a.Pauses) > maxPauses {
		a.Unlisted++
		shortest := slices.Index(a.Pauses, slices.MinFunc(a.Pauses, func(p, q Pause) int { return cmp.Compare(p.Length, q.Length) }))
		a.Pauses = slices.Concat(a.Pauses[:shortest], a.Pauses[shortest+1:])
	}
	return a
}

// Check refuses an account that no server could have made, such as one from a damaged file.
func (a Account) Check() error {
	valid := len(a.Spans) <= maxSpans && len(a.Pauses) <= maxPauses && a.Unlisted >= 0
	var end Millis
	for _, s := range a.Spans {
		valid = valid && end <= s.From && s.isValid()
		end = s.To
	}
	for _, p := range a.Pauses {
		valid = valid && p.isValid()
	}
	if !valid {
		return errors.New("it has impossible times or sizes")
	}
	return nil
}

// latest bounds the stored times, so that no sum of them overflows.
const latest = 200 * 366 * OneDay

func (s Span) isValid() bool {
	sum := s.sum()
	timesFit := s.From < s.To && s.To < latest
	namesFit := len(s.Cause) <= maxName && len(s.State) <= maxName
	sumsFit := min(sum.Served, sum.Down, sum.Off, sum.Protected) >= 0 && max(sum.Served, sum.Down, sum.Off) < latest
	addsUp := sum.Served+sum.Down+sum.Off <= s.To-s.From && sum.Protected <= sum.Served
	return timesFit && namesFit && sumsFit && addsUp
}

func (p Pause) isValid() bool {
	timesFit := 0 <= p.Length && p.Length <= p.At && p.At < latest
	return timesFit && len(p.Host) <= maxName && len(p.Kind) <= maxName
}

// Day is the account of one day in UTC, which is the unit in which the record is stored.
type Day struct {
	Begins Millis `json:"begins"`
	Account
}

// CheckDays refuses days that are damaged, out of order, or have anything of another day.
func CheckDays(days []Day) error {
	for i, d := range days {
		if err := d.Check(); err != nil {
			return err
		}
		outside := func(from, to Millis) bool { return from < d.Begins || to > d.Begins+OneDay }
		isDay := d.Begins >= 0 && d.Begins == Midnight(d.Begins)
		inOrder := i == 0 || d.Begins > days[i-1].Begins
		spillsOver := slices.ContainsFunc(d.Spans, func(s Span) bool { return outside(s.From, s.To) }) ||
			slices.ContainsFunc(d.Pauses, func(p Pause) bool { return outside(p.At, p.At+1) })
		if !isDay || !inOrder || spillsOver {
			return errors.New("its days are mixed up")
		}
	}
	return nil
}

// Midnight returns when the day of a time begins, in UTC.
func Midnight(at Millis) Millis { return at - at%OneDay }

// Days divides an account into days.
func (a Account) Days() (days []Day) {
	day := func(at Millis) *Day {
		i, found := slices.BinarySearchFunc(days, Midnight(at), func(d Day, at Millis) int { return cmp.Compare(d.Begins, at) })
		if !found {
			days = slices.Insert(days, i, Day{Begins: Midnight(at)})
		}
		return &days[i]
	}
	for _, s := range a.Spans {
		for at := Midnight(s.From); at < s.To; at += OneDay {
			d := day(at)
			d.Spans = d.Spans.then(s.within(at, at+OneDay))
		}
	}
	for _, p := range a.Pauses {
		d := day(p.At)
		d.Pauses = append(d.Pauses, p)
	}
	if a.Unlisted > 0 && len(days) > 0 {
		days[len(days)-1].Unlisted = a.Unlisted
	}
	return days
}
