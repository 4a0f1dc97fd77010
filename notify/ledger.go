// SPDX-License-Identifier: Apache-2.0

// Package notify decides what the operator is told, and when. It reads no clock and sends nothing.
//
// One fault has many effects: a host is down, its VMs fail over, and they lack a backup until it returns. So
// changes are collected for a while and become one message, and so do their ends. The hosts share one Ledger
// in etcd, and whichever writes a message into it first has written it for all.
package notify

import (
	"maps"
	"slices"
	"time"
)

const (
	// Settle is how long a change must last before it is told.
	Settle = 15 * time.Second
	// holdTime is how long good news waits for the VMs that lost their protection with it.
	holdTime = 15 * time.Minute
	// quietTime is how long a thing that has happened is not told again. Failovers are always told.
	quietTime = time.Hour
	// retryTime is how long a message is offered to a target that does not take it.
	retryTime = 24 * time.Hour
	// MaxNews and maxOutbox keep the ledger below etcd's limit for a value.
	MaxNews   = 100
	maxOutbox = 16
)

// Ledger is what the hosts agree on.
type Ledger struct {
	Targets []Target   `json:"targets,omitempty"`
	Guarded []string   `json:"guarded,omitempty"` // VMs that should be protected, and have been
	Open    []Item     `json:"open,omitempty"`    // troubles that were told
	News    []Item     `json:"news,omitempty"`    // what has happened, and is not told yet
	Recent  []Item     `json:"recent,omitempty"`  // and what was told within quietTime
	Outbox  []Delivery `json:"outbox,omitempty"`
}

// Delivery is a message that some targets have not taken yet.
type Delivery struct {
	Message  Message           `json:"message"`
	Troubles map[string]string `json:"troubles"`       // by the name of such a target: why the last attempt failed
	Taken    time.Time         `json:"taken,omitzero"` // when a host began to send it, while it does
}

func has(list []Item, i Item) bool {
	return slices.ContainsFunc(list, func(other Item) bool { return other.key() == i.key() })
}

// AddNews enters things that have happened.
func (l *Ledger) AddNews(news []Item) {
	for _, i := range news {
		if len(l.News) < MaxNews && (i.Kind == Failover || !has(l.News, i) && !has(l.Recent, i)) {
			l.News = append(l.News, i)
		}
	}
}

// AddOpen enters troubles that a host has told by itself, so that their end is told too.
func (l *Ledger) AddOpen(told []Item) {
	for _, i := range told {
		if !has(l.Open, i) {
			l.Open = append(l.Open, i)
		}
	}
}

// Writer writes messages into a ledger. Each host has one.
type Writer struct {
	Host string
	seen map[string]time.Time // since when each difference from the ledger has lasted
}

// Step compares the ledger with all that is wrong now, and writes a message if one is due.
func (w *Writer) Step(l *Ledger, troubles []Item, now time.Time) {
	l.Recent = slices.DeleteFunc(l.Recent, func(i Item) bool { return now.Sub(i.Told).Abs() > quietTime })
	l.Outbox = slices.DeleteFunc(l.Outbox, func(d Delivery) bool { return len(d.Troubles) == 0 || now.Sub(d.Message.Time) > retryTime })
	fresh := slices.Concat(l.News, slices.DeleteFunc(slices.Clone(troubles), func(i Item) bool { return has(l.Open, i) }))
	ended := slices.DeleteFunc(slices.Clone(l.Open), func(i Item) bool { return has(troubles, i) })
	w.see(fresh, ended, now)

	alert := slices.ContainsFunc(fresh, func(i Item) bool { return w.age("+", i, now) >= Settle })
	waits := func(i Item) bool {
		lacking := func(vm Item) bool { return vm.Kind == Unprotected && !vm.Told.Before(i.Told) && has(troubles, vm) }
		return w.age("-", i, now) < Settle || w.age("-", i, now) < holdTime && slices.ContainsFunc(l.Open, lacking)
	}
	resolved := slices.DeleteFunc(slices.Clone(ended), waits)
	settling := len(fresh) > 0 || slices.ContainsFunc(ended, func(i Item) bool { return w.age("-", i, now) < Settle })
	if !alert && (len(resolved) == 0 || settling) {
		return
	}
	l.Open = slices.DeleteFunc(l.Open, func(i Item) bool { return has(resolved, i) })
	l.post(compose(w.Host, now, fresh, resolved, l.Open))
	for _, i := range fresh {
		if i.Told = now; has(troubles, i) {
			l.Open = append(l.Open, i)
		} else if !has(l.Recent, i) {
			l.Recent = append(l.Recent, Item{Kind: i.Kind, Subject: i.Subject, Told: now})
		}
	}
	l.News = nil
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

// post puts a message into the outbox, from which the oldest drops if it is full.
func (l *Ledger) post(m Message) {
	d := Delivery{Message: m, Troubles: map[string]string{}}
	for _, t := range l.Targets {
		d.Troubles[t.Name] = ""
	}
	l.Outbox = append(l.Outbox[max(0, len(l.Outbox)+1-maxOutbox):], d)
}

// Target finds a target by its name.
func (l *Ledger) Target(name string) (Target, bool) {
	if at := slices.IndexFunc(l.Targets, func(t Target) bool { return t.Name == name }); at >= 0 {
		return l.Targets[at], true
	}
	return Target{}, false
}

// Remove removes a target, and the messages that wait for it.
func (l *Ledger) Remove(name string) {
	l.Targets = slices.DeleteFunc(l.Targets, func(t Target) bool { return t.Name == name })
	for _, d := range l.Outbox {
		delete(d.Troubles, name)
	}
	if len(l.Targets) == 0 {
		*l = Ledger{}
	}
}

// takeTime is how long a host may need to send a message. After it another one may try.
const takeTime = time.Minute

// Take reserves the oldest message that is due for a target that this host wants to try. Each target gets
// its messages in order.
func (l *Ledger) Take(wanted func(target string) bool, now time.Time) (m Message, to []Target) {
	behind := map[string]bool{}
	for at := range l.Outbox {
		d := &l.Outbox[at]
		for _, name := range slices.Sorted(maps.Keys(d.Troubles)) {
			if t, known := l.Target(name); known && !behind[name] && wanted(name) && now.Sub(d.Taken).Abs() > takeTime {
				to = append(to, t)
			}
			behind[name] = true
		}
		if len(to) > 0 {
			d.Taken = now
			return d.Message, to
		}
	}
	return m, nil
}

// Sent ends a reservation. Troubles has an entry for each target that was tried, which is empty if it took the message.
func (l *Ledger) Sent(id string, troubles map[string]string) {
	for at := range l.Outbox {
		if d := &l.Outbox[at]; d.Message.ID == id {
			d.Taken = time.Time{}
			for name, trouble := range troubles {
				if d.Troubles[name] = trouble; trouble == "" {
					delete(d.Troubles, name)
				}
			}
		}
	}
}
