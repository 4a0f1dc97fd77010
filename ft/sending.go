// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"fmt"

	"tandem/machine/event"
)

// A primary decides once for all followers when entries have waited long enough for others, and then flushes
// them. Each follower is sent the flushed entries as far as it has room.

// write adds an entry to the journal, if there is one. A passive follower that has fallen too far behind is dropped,
// where a backup would stop the machine.
func (p *Primary) write(now Time, e event.Entry, to *Follower) {
	j := p.log
	if j == nil {
		return
	}
	j.push(record{entry: e, at: p.pauses.clock(now), to: to}, now+p.mayWait(now, e.Input))
	if !p.full() {
		return
	}
	for _, f := range p.followers {
		if behind := f.log.bytes(); f.who.Passive && behind >= p.cfg.LogBuffer {
			f.lost(now, fmt.Sprintf("it fell behind by %d MiB of log", behind>>20))
		}
	}
}

// mayWait is how long a new entry may wait for others.
func (p *Primary) mayWait(now Time, in event.Input) Time {
	switch _, control := urgentControl(in); {
	case p.backups == 0 || tellsTime(in) && now >= p.hurry:
		return p.cfg.ClockAfter
	case control || now < p.hurry:
		return 0
	case in.Kind() == event.KindFrames && now >= p.log.flushedAt+p.cfg.FlushAfter && p.linger == 0:
		// After a silence this is likely a question: a backup that is awake acknowledges
		// the answer in half the time. A guest with a backlog does not answer that soon.
		return 0
	}
	return p.cfg.FlushAfter
}

// flushBy shortens the wait of the entries that the backups have not been sent.
func (p *Primary) flushBy(at Time) {
	if j := p.log; j != nil && j.waiting() > 0 && p.backups > 0 {
		j.by = min(j.by, at)
	}
}

// trim forgets the entries that all followers have executed, and the journal if none reads it.
func (p *Primary) trim() {
	var least *place
	for _, f := range p.followers {
		if f.log.journal != nil && (least == nil || f.log.executed.seq < least.seq) {
			least = &f.log.executed
		}
	}
	if least == nil {
		p.log, p.batch = nil, batch{}
		return
	}
	p.log.forget(*least)
}

// pump sends what can't wait any longer: an output is held for it, or it is old,
// or it is enough to fill a message.
func (p *Primary) pump(now Time) {
	j := p.log
	due := false
	if j != nil && j.waiting() > 0 {
		held := p.linger == 0 && len(p.out.queue) > 0 && p.out.mark > j.flushed.group && p.backups > 0
		if due = held || j.waiting() >= p.cfg.Batch || now >= j.by; due {
			j.flush(now)
		}
	}
	if !due && !p.regrouped && now < p.stableBy {
		return
	}
	p.regrouped, p.stableBy = false, Never
	for _, f := range p.followers {
		f.pump(now)
	}
}

// pump sends a follower the flushed entries. A passive one gets them in fewer messages, because nothing waits for it.
func (f *Follower) pump(now Time) {
	if !f.who.Passive || f.blocked || f.log.unsent() >= f.cfg.Batch || now >= f.stamp+f.cfg.ClockAfter {
		f.drain(now)
	}
}

func (f *Follower) drain(now Time) {
	if !f.paired() || !f.agreed {
		return
	}
	f.tell()
	for {
		first := f.log.sent.seq + 1
		n := f.log.take(f.cfg.Batch, f.room)
		if n == 0 {
			break
		}
		f.transmit(now, f.batch(now, first, n))
	}
	f.blocked = f.log.unsent() > 0
}

// batch is an Entries message, with the stamp and the range of entries that identify it.
type batch struct {
	message Message
	stamp   Time
	first   event.Seq
	n       int
	asks    bool // for an acknowledgement at once
}

// batch returns the message with n entries, beginning with first. Followers that are sent the same entries at the
// same time get the same message, so that it can be encoded once. Only control entries differ between them.
func (f *Follower) batch(now Time, first event.Seq, n int) batch {
	p := f.p
	if b := &p.batch; b.stamp != now || b.first != first || b.n != n || first <= p.lastControl {
		entries := p.log.entries(first, n, f)
		*b = batch{Entries{Stamp: now, Entries: entries}, now, first, n, asks(entries)}
	}
	return p.batch
}

// askForEcho sends an Entries message without entries.
func (f *Follower) askForEcho(now Time) {
	f.transmit(now, batch{message: Entries{Stamp: now}, asks: true})
}

func (f *Follower) transmit(now Time, b batch) {
	if f.stamp = now; b.asks {
		f.asked = now
	}
	f.opened = f.opened || f.activate != 0 && f.activate <= f.log.sent.seq
	f.send(b.message)
}

// Hurry sends every entry at once until a time. It is for a guest that will soon wait for the backup
// to execute what it has executed itself.
func (p *Primary) Hurry(until Time) { p.hurry = until }

// Linger lets the entries of a held output wait for up to d, so that the outputs of a busy guest share
// one message and one acknowledgement. With 0, the default, they are sent at once.
func (p *Primary) Linger(now, d Time) {
	before := p.linger
	if p.linger = d; d < before {
		p.pump(now)
	}
}

// Rests reports that the machine has nothing to do before a time, unless something comes in:
// entries that would leave before that wait for company in vain. A Stable message alone is not
// worth waking up for, so it may then wait as long as a clock entry.
func (p *Primary) Rests(now, until Time) {
	j := p.log
	if j == nil {
		return
	}
	if j.by <= until {
		p.flushBy(now)
		p.pump(now)
	}
	if !p.leaving {
		p.stableBy = max(p.stableBy, j.flushedAt+p.cfg.ClockAfter)
	}
}
