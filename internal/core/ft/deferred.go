// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"slices"

	"tandem/internal/machine/event"
)

// A flush of replicated disks may be deferred: the guest is told that it is done when the primary's host has done it,
// and all later outputs wait for the backups instead (rule 17). This is the external synchrony of Nightingale et al.,
// "Rethink the Sync", OSDI 2006. A commit then costs one round trip, however often it flushes.
//
//	primary   write ─ flush ─ done ─ write ─ flush ─ done ─ answer is held ············ leaves
//	             ╲       ╲                      ╲       ╲                              ╱
//	backup        write ─ flush ─ done ─ write ─ flush ─ done ─ Ack: executed ────────╯
//
// A backup executes the entry that completes a flush only when its own disk has done that flush. So its progress
// in the log says all that the primary must know, and no disk of its gets a later write before then.

const (
	// maxDeferred is how many flushes the guest may be ahead of a backup. A commit of SQLite on ext4 has up to eight.
	maxDeferred = 16
	// deferAgain is how long the guest waits for each flush of a backup that has been late too often.
	deferAgain = 250 * Millisecond
)

// deferred holds the flushes that the guest knows to be done, and that a backup may not have done.
//
// A guest would outrun a backup with a slower disk, and less CPU time does not slow down a guest that waits for
// its disk. So each flush that a backup does late allows one less to be deferred, and each other flush one more.
type deferred struct {
	flushes []deferredFlush // oldest first
	late    int             // what is taken off maxDeferred
	again   Time            // from then on one flush is deferred, however late the backups were
}

type deferredFlush struct {
	seq      event.Seq // of the entry that completes it
	received Time      // when the backups had that entry, or Never
}

// MayDefer reports whether the backups keep up well enough for another flush to be deferred.
func (p *Primary) MayDefer(now Time) bool {
	d := &p.deferred
	return len(d.flushes) < maxDeferred-d.late || len(d.flushes) == 0 && now >= d.again
}

// Defer makes the outputs from an entry on wait until the backups have executed that entry. It comes before any of
// those outputs is held.
func (p *Primary) Defer(seq event.Seq) {
	p.deferred.flushes = append(p.deferred.flushes, deferredFlush{seq, Never})
}

// Durable is the entry up to which the machine's state may be shown outside: it is Logged, and every disk from which
// the VM could start has the flushes up to there.
func (p *Primary) Durable() event.Seq {
	safe := p.Logged()
	for _, f := range p.followers {
		safe = min(safe, f.flushed())
	}
	return safe
}

// flushed is the entry before the first deferred flush that this follower is waited for, or the last entry.
func (f *Follower) flushed() event.Seq {
	for _, x := range f.p.deferred.flushes {
		if x.seq > f.peer.Executed && f.needsFlushes() {
			return x.seq - 1
		}
	}
	return f.p.seq
}

// needsFlushes reports whether this follower's disks may become current before it has executed more of the log.
// Those of an only backup that is still catching up can't, because it executes all of its log before it claims.
func (f *Follower) needsFlushes() bool { return f.executes() && (f.holding || f.p.backups > 1) }

// AwaitsFlushes reports whether there is a backup that must do a flush of replicated disks before anybody outside
// learns of that flush.
func (p *Primary) AwaitsFlushes() bool {
	return slices.ContainsFunc(p.followers, (*Follower).needsFlushes)
}

// endsFirst reports whether the VM's end waits for the flushes of other backups, and not for this one's. If this one
// has ended too, it never claims and its disks lack nothing, so no claim has to drop it.
func (f *Follower) endsFirst() bool {
	p := f.p
	return f.flushed() == p.seq && len(p.deferred.flushes) > 0 && slices.ContainsFunc(p.out.queue, func(o Output) bool { return o.Exit })
}

// confirmFlushes forgets the deferred flushes that all backups have done.
func (p *Primary) confirmFlushes(now Time) {
	d := &p.deferred
	if len(d.flushes) == 0 {
		return
	}
	logged, durable, done := p.Logged(), p.Durable(), 0
	for i := range d.flushes {
		x := &d.flushes[i]
		if x.seq <= logged {
			x.received = min(x.received, now)
		}
		if x.seq <= durable {
			done++
			d.rate(now, now-x.received > p.trip()+p.cfg.LagCut/2) // one of several backups waits a round trip for Stable
		}
	}
	d.flushes = slices.Delete(d.flushes, 0, done)
}

func (d *deferred) rate(now Time, late bool) {
	if late {
		d.late, d.again = min(d.late+1, maxDeferred), now+deferAgain
		return
	}
	d.late = max(d.late-1, 0)
}
