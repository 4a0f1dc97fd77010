// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"fmt"

	"tandem/internal/machine/event"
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
	j.push(record{entry: e, at: p.pauses.clock(now), to: to}, now+p.mayWait(now, e))
	if !p.full() {
		return
	}
	for _, f := range p.followers {
		if behind := f.log.bytes(); f.who.Passive && behind >= p.cfg.LogBuffer {
			f.lost(now, fmt.Sprintf("it fell behind by %d MiB of log", behind>>20))
		}
	}
}

// hurriedPerTrip is how many messages Hurry causes in one round trip. After a pause TCP sends only ten segments before it waits
// for an acknowledgement (RFC 6928), so over a long link more of them would cost the answer a second round trip.
const hurriedPerTrip = 6

// mayWait is how long a new entry may wait for others.
func (p *Primary) mayWait(now Time, e event.Entry) Time {
	in := e.Input
	switch _, control := urgentControl(in); {
	case p.backups == 0 || p.cfg.LongGroups && !e.GoLive || tellsTime(in) && now >= p.hurry:
		return p.cfg.ClockAfter
	case control || in.Kind() == event.KindCheckpoint:
		return 0
	case now < p.hurry:
		return max(p.log.flushedAt+min(p.trip()/hurriedPerTrip, p.cfg.ClockAfter/4)-now, 0)
	case in.Kind() == event.KindFrames && now >= p.log.flushedAt+p.cfg.FlushAfter:
		// After a silence this is likely a question: a backup that is awake acknowledges
		// the answer in half the time.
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
		p.log = nil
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
		held := len(p.out.queue) > 0 && p.out.mark > j.flushed.group && (!p.cfg.LongGroups || j.last.group > j.flushed.group) && p.backups > 0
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
		entries := f.p.log.entries(first, n, f)
		f.transmit(now, entries, asks(entries))
	}
	f.blocked = f.log.unsent() > 0
}

// askForEcho sends an Entries message without entries.
func (f *Follower) askForEcho(now Time) {
	f.transmit(now, nil, true)
}

// transmit sends entries. If asks is set, the follower acknowledges them at once.
func (f *Follower) transmit(now Time, entries []event.Entry, asks bool) {
	if f.stamp = now; asks {
		f.asked = now
	}
	f.opened = f.opened || f.activate != 0 && f.activate <= f.log.sent.seq
	f.send(Entries{Stamp: now, Entries: entries})
}

// Hurry sends entries at once until a time, or in a few messages for each round trip. It is for a guest that will soon
// wait for the backup to execute what it has executed itself.
func (p *Primary) Hurry(until Time) { p.hurry = until }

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
