// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A lapse is a trouble that ends too soon for a message. Many lapses of one subject are reported as an instability. Every writer counts
// them by itself, so the hosts' clocks need not agree. The first writer to count enough adds the instability to the ledger, and all then use that entry.

const (
	// calmTime without a lapse ends a series of them.
	calmTime = 15 * time.Minute
	// A series is reported once it has fewLapses that together last as long as Settle, or manyLapses of any length.
	fewLapses, manyLapses = 3, 5
	// keptLapses bounds a series in memory.
	keptLapses = 1000
)

// Instability is a series of lapses that is long enough to be reported.
type Instability struct {
	Item
	Last time.Time `json:"last"` // when the latest one ended
}

// lapse is one period of a trouble, from Item.Time.
type lapse struct {
	Item
	length  time.Duration
	ended   time.Time
	planned bool // it was suppressed, so it does not count at all
	exempt  bool // it was reported, or only repeats another item, so it only prolongs an instability
}

type lapses struct {
	began   time.Time
	ongoing map[string]lapse   // by the item's key
	past    map[string][]lapse // likewise
}

var instabilities = map[Kind]string{Outage: "%s keeps failing", Down: "%s keeps going down", Unprotected: "%s keeps losing its protection"}

// follow counts the troubles that have ended since the last call.
func (s *lapses) follow(l *Ledger, troubles []Item, now time.Time) {
	if s.past == nil {
		s.began, s.past = now, map[string][]lapse{}
	}
	maps.DeleteFunc(s.past, func(_ string, list []lapse) bool { return now.Sub(list[len(list)-1].ended) > calmTime })
	ongoing := map[string]lapse{}
	for _, i := range troubles {
		if instabilities[i.Kind] == "" {
			continue
		}
		p, known := s.ongoing[i.key()]
		if !known || i.Kind == Outage && !i.Time.Equal(p.Time) {
			p = lapse{Item: i}
		}
		p.planned = p.planned || i.Suppression.planned()
		p.exempt = p.exempt || i.Repeats || has(l.Open, i)
		ongoing[i.key()] = p
	}
	for _, key := range slices.Sorted(maps.Keys(s.ongoing)) {
		if p := s.ongoing[key]; !has(troubles, p.Item) || !ongoing[key].Time.Equal(p.Time) {
			p.length, p.ended = max(now.Sub(p.Time), 0), now
			s.add(l, p)
		}
	}
	s.ongoing = ongoing
}

// Recall counts an outage that lasted from i.Time to end, unless Step has seen it. Step misses those that fall between
// two calls, and those of etcd itself.
func (w *Writer) Recall(l *Ledger, i Item, end, now time.Time) {
	s := &w.lapses
	same := func(p lapse) bool { return p.Time.Equal(i.Time) }
	recent := s.past != nil && i.Time.After(s.began) && now.Sub(end).Abs() < calmTime/2
	counted := slices.ContainsFunc(s.past[i.key()], same) || same(s.ongoing[i.key()])
	if recent && !counted {
		s.add(l, lapse{Item: i, length: end.Sub(i.Time), ended: now, planned: i.Suppression.planned(), exempt: i.Repeats || has(l.Open, i)})
	}
}

func (s *lapses) add(l *Ledger, p lapse) {
	series := append(s.past[p.key()], p)
	series = series[max(0, len(series)-keptLapses):]
	s.past[p.key()] = series
	if p.planned {
		return
	}
	if at := l.instabilityOf(p.Item); at >= 0 {
		l.Unstable[at].Last = p.ended
		return
	}
	series = slices.DeleteFunc(slices.Clone(series), func(p lapse) bool { return p.planned || p.exempt })
	var total time.Duration
	for _, p := range series {
		total += p.length
	}
	enough := len(series) >= manyLapses || len(series) >= fewLapses && total >= Settle
	if p.exempt || !enough {
		return
	}
	title := fmt.Sprintf(instabilities[p.Kind], p.Subject)
	l.Unstable = append(l.Unstable, Instability{Last: p.ended, Item: Item{Kind: Unstable, Subject: p.Subject, Title: title, Time: series[0].Time,
		Text: fmt.Sprintf("%s: %d times, for %v in total. The last time, %s", title, len(series), total.Round(time.Second), p.Text)}})
}

// instabilityOf returns the index of the series that a trouble belongs to, or -1.
func (l *Ledger) instabilityOf(i Item) int {
	return slices.IndexFunc(l.Unstable, func(u Instability) bool { return u.Subject == i.Subject && instabilities[i.Kind] != "" })
}
