// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"slices"
	"time"

	"tandem/client"
)

// Remind repeats the open problems to each target that wants reminders, and has had no message for its period.
// items are all that is wrong now, as for Writer.Step, so nothing is repeated that has ended or is muted.
func (l *Ledger) Remind(host string, items []Item, now time.Time) {
	due := slices.DeleteFunc(slices.Clone(l.Targets), func(t client.NotifyTarget) bool {
		return t.Remind() == 0 || now.Sub(l.Posted[t.Name]) < t.Remind() || l.waitsFor(t.Name)
	})
	if len(due) == 0 {
		return
	}
	if open := l.stillOpen(items); len(distinct(open)) > 0 {
		l.postTo(due, reminder(host, now, open))
	}
}

// waitsFor reports whether a target has yet to take a message. Reminders for it would push other messages out of the outbox.
func (l *Ledger) waitsFor(target string) bool {
	return slices.ContainsFunc(l.Outbox, func(d Delivery) bool {
		_, waits := d.Troubles[target]
		return waits
	})
}

// stillOpen returns the items that have been reported, each with its present text and the time when it began.
func (l *Ledger) stillOpen(items []Item) (open []Item) {
	items = slices.Clone(items)
	for _, u := range l.Unstable {
		items = append(items, u.Item)
	}
	for _, i := range items {
		withdraws := func(other Item) bool { return other.Is(i) && other.Withdrawn != "" }
		switch told, isOpen := find(l.Open, i); {
		case i.unconfirmed, slices.ContainsFunc(items, withdraws):
		case isOpen:
			i.Time, i.Told = told.Time, told.Told
			open = merge(open, i)
		case i.Kind == Unknown && has(l.Recent, i):
			if len(i.About) > 0 && !i.About[0].Since.IsZero() {
				i.Time = i.About[0].Since
			}
			open = merge(open, i)
		}
	}
	return open
}

func (l *Ledger) notePosted(t client.NotifyTarget, at time.Time) {
	if t.Remind() == 0 {
		return
	}
	if l.Posted == nil {
		l.Posted = map[string]time.Time{}
	}
	l.Posted[t.Name] = at
}

// AddPosted records when a host has written messages without etcd, so that no reminder follows them at once.
func (l *Ledger) AddPosted(posted map[string]time.Time) {
	for _, t := range l.Targets {
		if posted[t.Name].After(l.Posted[t.Name]) {
			l.notePosted(t, posted[t.Name])
		}
	}
}
