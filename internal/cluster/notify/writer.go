// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"maps"
	"slices"
	"time"

	"tandem/client"
)

// Writer writes messages into a ledger. Each host has one.
type Writer struct {
	Host    string
	seen    map[string]time.Time // since when each difference from the ledger has lasted
	planned map[string]time.Time // when each trouble that still lasts was first excused
	open    []Item               // of the ledger, at the last step
	lapses  lapses
}

// Interrupt forgets how long things have lasted, because the writer can't see them for a while.
func (w *Writer) Interrupt() { w.seen, w.lapses.going = nil, nil }

// Clone returns a copy to go back to if a changed ledger can't be stored.
func (w *Writer) Clone() Writer {
	c := *w
	c.lapses.past = maps.Clone(w.lapses.past) // the other maps are replaced, never modified
	return c
}

// Step compares the ledger with all that is wrong now, and writes a message if one is due.
func (w *Writer) Step(l *Ledger, items []Item, now time.Time) {
	var troubles, unknown, withdrawn, doubts []Item
	for _, i := range items {
		if i.Doubt.Serious() || i.Doubt == client.DoubtNoAddress { // the guest may be serving nobody
			doubts = append(doubts, i)
		}
		switch {
		case i.Withdrawn != "":
			withdrawn = append(withdrawn, i)
		case i.Kind != Unknown:
			troubles = merge(troubles, i)
		case !l.keepsQuiet(i, now):
			unknown = merge(unknown, i)
		}
	}
	l.expire(now)
	w.lapses.follow(l, troubles, now)
	for _, u := range l.Unstable {
		troubles = append(troubles, u.Item)
	}
	fresh := slices.Concat(l.News, slices.DeleteFunc(w.unexcused(troubles, now), l.hasTold), unknown)
	ended := slices.DeleteFunc(slices.Clone(l.Open), func(i Item) bool { return has(troubles, i) })
	for at := range ended {
		why, _ := find(withdrawn, ended[at])
		ended[at].Withdrawn, ended[at].Repeats = why.Withdrawn, ended[at].Repeats || why.Repeats
	}
	w.forgetTold(l)
	w.see(fresh, ended, now)
	fresh = slices.DeleteFunc(fresh, func(i Item) bool {
		return (l.instabilityOf(i) >= 0 || i.Kind == Unknown) && w.age("+", i, now) < Settle
	}) // it may not last

	alert := slices.ContainsFunc(fresh, func(i Item) bool { return !i.Repeats && w.age("+", i, now) >= Settle })
	waits := func(i Item) bool {
		if i.Repeats { // it goes with the item that it repeats, and makes no message of its own later
			return false
		}
		lacking := func(vm Item) bool { return vm.Kind == Unprotected && !vm.Told.Before(i.Told) && has(troubles, vm) }
		return w.age("-", i, now) < Settle || i.Kind != Down && w.age("-", i, now) < holdTime && slices.ContainsFunc(l.Open, lacking)
	}
	resolved := slices.DeleteFunc(slices.Clone(ended), waits)
	settling := len(distinct(fresh)) > 0 || slices.ContainsFunc(ended, func(i Item) bool { return w.age("-", i, now) < Settle })
	switch {
	case alert:
		l.tell(w.Host, now, fresh, resolved, troubles, doubts)
	case len(distinct(resolved)) == 0 && len(distinct(ended)) > 0: // those that repeat others wait for them
	case len(resolved) > 0 && !settling:
		l.tell(w.Host, now, nil, resolved, troubles, doubts)
	}
}

// merge adds an item to a list, or else its conditions to the item that is about the same trouble.
func merge(list []Item, i Item) []Item {
	at := slices.IndexFunc(list, i.Is)
	if at < 0 {
		return append(list, i)
	}
	list[at].About = slices.Concat(list[at].About, i.About)
	list[at].Conditions = slices.Concat(list[at].Conditions, i.Conditions)
	return list
}

// unexcused leaves out the troubles that are part of something planned.
func (w *Writer) unexcused(troubles []Item, now time.Time) (list []Item) {
	planned := map[string]time.Time{}
	for _, i := range troubles {
		since, was := w.planned[i.key()]
		if !was && i.Excuse.planned() {
			since, was = now, true
		}
		if was {
			planned[i.key()] = since
		}
		if excused := i.Excuse == Announced || i.Excuse != NoExcuse && was && now.Sub(since) < plannedTime; !excused {
			list = append(list, i)
		}
	}
	w.planned = planned
	return list
}

// forgetTold starts the time again for the troubles that any host has told since the last step. What is new about them
// after that message must last for Settle by itself.
func (w *Writer) forgetTold(l *Ledger) {
	w.seen = maps.Clone(w.seen)
	for _, i := range l.Open {
		if before, _ := find(w.open, i); !before.Told.Equal(i.Told) {
			delete(w.seen, "+"+i.key())
		}
	}
	w.open = slices.Clone(l.Open)
}

func (w *Writer) see(fresh, ended []Item, now time.Time) {
	seen := map[string]time.Time{}
	for sign, list := range map[string][]Item{"+": fresh, "-": ended} {
		for _, i := range list {
			seen[sign+i.key()] = now.Add(-w.age(sign, i, now))
		}
	}
	w.seen = seen
}

func (w *Writer) age(sign string, i Item, now time.Time) time.Duration {
	if since, seen := w.seen[sign+i.key()]; seen {
		return now.Sub(since)
	}
	return 0
}
