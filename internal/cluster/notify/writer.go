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
	seen    map[string]time.Time // since when each difference from the ledger has lasted, by its change and the item's key
	planned map[string]time.Time // when each trouble that still lasts was first suppressed
	open    []Item               // of the ledger, at the last step
	lapses  lapses
}

// change is how an item differs from the ledger.
type change string

const (
	appeared    change = "+"
	disappeared change = "-"
)

func (c change) key(i Item) string { return string(c) + i.key() }

// Interrupt forgets how long the troubles have lasted, because the writer can't see them for a while.
func (w *Writer) Interrupt() { w.seen, w.lapses.ongoing = nil, nil }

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
		case !l.extendQuietTime(i, now):
			unknown = merge(unknown, i)
		}
	}
	l.expire(now)
	w.lapses.follow(l, troubles, now)
	for _, u := range l.Unstable {
		troubles = append(troubles, u.Item)
	}
	fresh := slices.Concat(l.News, slices.DeleteFunc(w.unsuppressed(troubles, now), l.isReported), unknown)
	ended := slices.DeleteFunc(slices.Clone(l.Open), func(i Item) bool { return has(troubles, i) })
	for at := range ended {
		why, _ := find(withdrawn, ended[at])
		ended[at].Withdrawn, ended[at].Repeats = why.Withdrawn, ended[at].Repeats || why.Repeats
	}
	w.restartReported(l)
	w.see(fresh, ended, now)
	mayNotLast := func(i Item) bool {
		return (l.instabilityOf(i) >= 0 || i.Kind == Unknown) && w.age(appeared, i, now) < Settle
	}
	fresh = slices.DeleteFunc(fresh, mayNotLast)
	alert := slices.ContainsFunc(fresh, func(i Item) bool { return !i.Repeats && w.age(appeared, i, now) >= Settle })
	justEnded := func(i Item) bool { return w.age(disappeared, i, now) < Settle }
	waits := func(i Item) bool {
		if i.Repeats { // it goes with the item that it repeats, and makes no message of its own later
			return false
		}
		lacking := func(vm Item) bool { return vm.Kind == Unprotected && !vm.Told.Before(i.Told) && has(troubles, vm) }
		waitsForVMs := i.Kind != Down && w.age(disappeared, i, now) < holdTime && slices.ContainsFunc(l.Open, lacking)
		return justEnded(i) || waitsForVMs
	}
	resolved := slices.DeleteFunc(slices.Clone(ended), waits)
	settling := len(distinct(fresh)) > 0 || slices.ContainsFunc(ended, justEnded)
	switch {
	case alert:
		l.postChanges(w.Host, now, fresh, resolved, troubles, doubts)
	case len(distinct(resolved)) == 0 && len(distinct(ended)) > 0: // an item that repeats another waits for that item
	case len(resolved) > 0 && !settling:
		l.postChanges(w.Host, now, nil, resolved, troubles, doubts)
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

// unsuppressed leaves out the troubles that are part of something planned.
func (w *Writer) unsuppressed(troubles []Item, now time.Time) (list []Item) {
	planned := map[string]time.Time{}
	for _, i := range troubles {
		since, was := w.planned[i.key()]
		if !was && i.Suppression.planned() {
			since, was = now, true
		}
		if was {
			planned[i.key()] = since
		}
		stillExpected := i.Suppression != NotSuppressed && was && now.Sub(since) < plannedTime
		if i.Suppression != Announced && !stillExpected {
			list = append(list, i)
		}
	}
	w.planned = planned
	return list
}

// restartReported starts the time again for the troubles that any host has reported since the last step. What is new about them
// after that message must last for Settle by itself.
func (w *Writer) restartReported(l *Ledger) {
	w.seen = maps.Clone(w.seen)
	for _, i := range l.Open {
		if before, _ := find(w.open, i); !before.Told.Equal(i.Told) {
			delete(w.seen, appeared.key(i))
		}
	}
	w.open = slices.Clone(l.Open)
}

// see notes since when each difference from the ledger has lasted, and forgets the others.
func (w *Writer) see(fresh, ended []Item, now time.Time) {
	seen := map[string]time.Time{}
	for c, list := range map[change][]Item{appeared: fresh, disappeared: ended} {
		for _, i := range list {
			seen[c.key(i)] = now.Add(-w.age(c, i, now))
		}
	}
	w.seen = seen
}

func (w *Writer) age(c change, i Item, now time.Time) time.Duration {
	if since, seen := w.seen[c.key(i)]; seen {
		return now.Sub(since)
	}
	return 0
}
