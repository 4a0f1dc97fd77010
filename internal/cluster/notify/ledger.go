// SPDX-License-Identifier: Apache-2.0

// Package notify decides what the operator is notified of, and when. It reads no clock and sends nothing.
//
// One fault has many effects: a host is down, its VMs fail over, and they lack a backup until it returns. So
// changes are collected for a while and become one message, and so do their ends. The hosts share one Ledger
// in etcd, and the first host to write a message into it has written that message for all.
package notify

import (
	"maps"
	"slices"
	"time"

	"tandem/client"
)

const (
	// Settle is how long a change must last before it is reported.
	Settle = 15 * time.Second
	// holdTime is how long the end of a trouble is held back until the VMs that it left unprotected are protected again.
	holdTime = 15 * time.Minute
	// plannedTime is how long a trouble is not reported if it follows from what an operator did.
	plannedTime = 15 * time.Minute
	// quietTime is how long an event is not reported again. Failovers are always reported.
	quietTime = time.Hour
	// retryTime is how long a message is offered to a target that does not take it.
	retryTime = 24 * time.Hour
	// mostUnconfirmed is how often a message is sent to a target that reads it, but does not answer in time.
	mostUnconfirmed = 3
	// MaxNews and maxOutbox keep the ledger below etcd's limit for a value.
	MaxNews   = 100
	maxOutbox = 16
)

// Ledger is what the hosts agree on.
type Ledger struct {
	Targets []client.NotifyTarget `json:"targets,omitempty"`
	Guarded []string              `json:"guarded,omitempty"` // VMs that should be protected, and have been
	Open    []Item                `json:"open,omitempty"`    // troubles that were reported, and have not ended
	News    []Item                `json:"news,omitempty"`    // events that are not reported yet
	Recent  []Item                `json:"recent,omitempty"`  // events that were reported within quietTime
	Outbox  []Delivery            `json:"outbox,omitempty"`

	Unstable []Instability      `json:"unstable,omitempty"`
	Failures map[string]Failure `json:"failures,omitempty"` // by target

	// Heartbeats are not among the Targets.
	Heartbeats []client.NotifyTarget `json:"heartbeats,omitempty"`
	// Posted says when the last message was written for each target that wants reminders.
	Posted map[string]time.Time `json:"posted,omitempty"`
	// Reported has the newest month whose report was written, by target.
	Reported map[string]string `json:"reported,omitempty"`
}

// Delivery is a message that some targets have not taken yet.
type Delivery struct {
	Message  Message           `json:"message"`
	Troubles map[string]string `json:"troubles"`       // by the name of such a target: why the last attempt failed
	Taken    time.Time         `json:"taken,omitzero"` // when a host began to send it; zero while none does

	Unconfirmed map[string]int `json:"unconfirmed,omitempty"` // by target: the attempts that got no answer
}

// AddNews adds events, except those that are waiting already or were reported recently.
func (l *Ledger) AddNews(news []Item) {
	for _, i := range news {
		repeated := i.Kind != Failover && (has(l.News, i) || has(l.Recent, i))
		if len(l.News) < MaxNews && !repeated {
			l.News = append(l.News, i)
		}
	}
}

// AddOpen adds the troubles that a host has reported without etcd, so that their end is reported too.
func (l *Ledger) AddOpen(told []Item) {
	for _, i := range told {
		if !has(l.Open, i) {
			l.Open = append(l.Open, i)
		}
	}
}

// expire drops what is too old to matter.
func (l *Ledger) expire(now time.Time) {
	l.Recent = slices.DeleteFunc(l.Recent, func(i Item) bool { return now.Sub(i.Told).Abs() > quietTime })
	l.Unstable = slices.DeleteFunc(l.Unstable, func(u Instability) bool { return now.Sub(u.Last).Abs() > calmTime })
	l.Outbox = slices.DeleteFunc(l.Outbox, func(d Delivery) bool { return len(d.Troubles) == 0 || now.Sub(d.Message.Time) > retryTime })
}

// Told returns a trouble that was reported, if it is still open.
func (l *Ledger) Told(kind Kind, subject string) (Item, bool) {
	return find(l.Open, Item{Kind: kind, Subject: subject})
}

// extendQuietTime reports whether an item was reported recently, and if so extends its quiet time.
func (l *Ledger) extendQuietTime(i Item, now time.Time) bool {
	at := slices.IndexFunc(l.Recent, func(told Item) bool {
		return told.Kind == i.Kind && told.Subject == i.Subject && told.Doubt == i.Doubt
	})
	if at >= 0 && now.Sub(l.Recent[at].Told) > quietTime/2 {
		l.Recent[at].Told = now
	}
	return at >= 0
}

// isReported reports whether a trouble needs no new message. A reported trouble needs one when it gains a condition, or when it no
// longer only repeats another item.
func (l *Ledger) isReported(i Item) bool {
	told, is := find(l.Open, i)
	if !is || i.Repeats {
		return is
	}
	isNew := func(id string) bool { return !slices.Contains(told.Conditions, id) }
	return !told.Repeats && !slices.ContainsFunc(i.Conditions, isNew)
}

// postChanges posts a message, and records what it has reported. Doubts are never open in the ledger, but they rule an all-clear out.
func (l *Ledger) postChanges(host string, now time.Time, fresh, resolved, troubles, doubts []Item) {
	l.Open = slices.DeleteFunc(l.Open, func(i Item) bool { return has(resolved, i) || has(fresh, i) })
	var open []Item
	for _, told := range l.Open {
		if current, known := lasts(troubles, told); known {
			current.Time, current.Told = told.Time, told.Told
			open = append(open, current)
		}
	}
	for _, i := range fresh {
		i.Told = now
		if has(troubles, i) {
			l.Open, open = append(l.Open, i), append(open, i)
		} else if !has(l.Recent, i) {
			l.Recent = append(l.Recent, Item{Kind: i.Kind, Subject: i.Subject, Doubt: i.Doubt, Told: now})
		}
	}
	l.post(compose(host, now, fresh, resolved, append(open, doubts...), len(l.Open) > 0))
	l.News = nil
}

// post puts a message for all targets into the outbox.
func (l *Ledger) post(m Message) { l.postTo(l.Targets, m) }

// postTo puts a message into the outbox, from which the oldest drops if it is full.
func (l *Ledger) postTo(targets []client.NotifyTarget, m Message) {
	d := Delivery{Message: m, Troubles: map[string]string{}}
	for _, t := range targets {
		d.Troubles[t.Name] = ""
		l.notePosted(t, m.Time)
	}
	l.Outbox = append(l.Outbox[max(0, len(l.Outbox)+1-maxOutbox):], d)
}

// AllTargets lists the targets of messages, and then those of heartbeats.
func (l *Ledger) AllTargets() []client.NotifyTarget { return slices.Concat(l.Targets, l.Heartbeats) }

// Target finds a target of either kind by its name.
func (l *Ledger) Target(name string) (client.NotifyTarget, bool) {
	for _, t := range l.AllTargets() {
		if t.Name == name {
			return t, true
		}
	}
	return client.NotifyTarget{}, false
}

// Put adds a target, or replaces the target with that name. A replacement of the same kind keeps the waiting messages and the failure.
func (l *Ledger) Put(t client.NotifyTarget) {
	if old, known := l.Target(t.Name); !known || (old.Heartbeat == "") != (t.Heartbeat == "") {
		l.Remove(t.Name)
	}
	if t.Heartbeat != "" {
		l.Heartbeats = append(without(l.Heartbeats, t.Name), t)
	} else {
		l.Targets = append(without(l.Targets, t.Name), t)
	}
}

func without(targets []client.NotifyTarget, name string) []client.NotifyTarget {
	return slices.DeleteFunc(targets, func(t client.NotifyTarget) bool { return t.Name == name })
}

// Remove removes a target, and the messages that wait for it.
func (l *Ledger) Remove(name string) {
	l.Targets, l.Heartbeats = without(l.Targets, name), without(l.Heartbeats, name)
	for _, d := range l.Outbox {
		delete(d.Troubles, name)
	}
	delete(l.Failures, name)
	delete(l.Posted, name)
	delete(l.Reported, name)
	if len(l.Targets) == 0 {
		*l = Ledger{Heartbeats: l.Heartbeats, Failures: l.Failures}
	}
}

// takeTime is how long a host may need to send a message. After that time, another host may try.
const takeTime = time.Minute

// Take reserves the oldest message that is due for a target that this host wants to try. Each target gets
// its messages in order.
func (l *Ledger) Take(wanted func(target string) bool, now time.Time) (m Message, to []client.NotifyTarget) {
	behind := map[string]bool{}
	for at := range l.Outbox {
		d := &l.Outbox[at]
		for _, name := range slices.Sorted(maps.Keys(d.Troubles)) {
			due := !behind[name] && now.Sub(d.Taken).Abs() > takeTime
			if t, known := l.Target(name); known && due && wanted(name) {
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

// Attempt is the outcome of sending a message to one target.
type Attempt struct {
	Trouble     string // empty if the target took the message
	Unconfirmed bool   // the target may have it in spite of the trouble
}

// Sent ends a reservation, with an attempt for each target that was tried.
func (l *Ledger) Sent(id string, attempts map[string]Attempt, now time.Time) {
	for name, a := range attempts {
		if a.Trouble == "" {
			l.Delivered(name)
		} else {
			l.undelivered(name, a.Trouble, now)
		}
	}
	at := slices.IndexFunc(l.Outbox, func(d Delivery) bool { return d.Message.ID == id })
	if at < 0 {
		return
	}
	d := &l.Outbox[at]
	d.Taken = time.Time{}
	for name, a := range attempts {
		if a.Unconfirmed {
			if d.Unconfirmed == nil {
				d.Unconfirmed = map[string]int{}
			}
			d.Unconfirmed[name]++
		}
		d.Troubles[name] = a.Trouble
		if a.Trouble == "" || d.Unconfirmed[name] >= mostUnconfirmed {
			delete(d.Troubles, name)
		}
	}
}
