// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"slices"

	"tandem/internal/machine/event"
)

// Status is what the replica must heed and people want to know. With several backups each figure
// is that of the worst. Passive followers do not count.
type Status struct {
	State State
	Epoch event.Epoch
	Wait  string // why the machine must not run now; empty if it may
	Share int    // of the CPU that the machine may use, in thousandths

	Lag      Time // execution lag
	Trip     Time // round trip of the channel, smoothed
	LogBytes int  // of entries that the backup has not executed
	Last     event.Seq
	Sent     event.Seq
	Acked    event.Seq
	Backup   Progress
	Held     int // outputs
	Released event.OutputID
	Timeouts int  // how often this copy has taken a silent peer for lost; only a primary tells
	Lateness Time // of a heartbeat in the last seconds, at most
	Deferred int  // flushes that the guest knows of, and that a backup has not reported
}

// Status returns the present state. Wait, Share and Trip return parts of it, and are cheap enough for every turn.
func (p *Primary) Status() Status {
	s := Status{State: p.state, Epoch: p.owned, Wait: p.Wait(), Share: p.Share(), Trip: p.trip(), Timeouts: p.timeouts, Lateness: p.lateness(),
		Last: p.seq, Held: len(p.out.queue), Released: p.out.released, Deferred: len(p.deferred.flushes)}
	counted := false
	for _, f := range p.followers {
		if f.who.Passive {
			continue
		}
		s.Lag, s.LogBytes = max(s.Lag, f.lag()), max(s.LogBytes, f.log.bytes())
		switch {
		case !counted:
			s.Sent, s.Acked, s.Backup, counted = f.log.sent.seq, f.log.acked.seq, f.peer, f.executes()
		case f.executes():
			s.Sent, s.Acked, s.Backup = min(s.Sent, f.log.sent.seq), min(s.Acked, f.log.acked.seq), s.Backup.least(f.peer)
		}
	}
	return s
}

// Wait says why the machine must not run now. It is empty if the machine may run.
func (p *Primary) Wait() string {
	switch {
	case p.ended():
		return "this copy has ended"
	case p.leaving:
		return "the backup takes over"
	case p.full():
		return "the log buffer is full"
	case p.out.bytes >= p.cfg.OutputBuffer:
		return "the buffer of held outputs is full"
	case p.pauses.stopped:
		return "the backup lags too far behind"
	}
	return ""
}

// full reports whether a backup's log buffer is full. A passive follower is dropped before it fills the journal.
func (p *Primary) full() bool {
	return p.log != nil && p.log.bytes() >= p.cfg.LogBuffer
}

// stopped reports whether a backup lags so far behind that the machine must stop.
func (p *Primary) stopped() bool {
	return slices.ContainsFunc(p.followers, func(f *Follower) bool { return f.flow.stopped })
}

// Share is the part of the CPU that the machine may use, in thousandths.
func (p *Primary) Share() int {
	share := FullShare
	for _, f := range p.followers {
		share = min(share, f.flow.share) // a passive follower never cuts it
	}
	return share
}

// Share is always FullShare: nothing slows a backup down.
func (b *Backup) Share() int { return FullShare }

// trip is the smoothed round trip to the slowest backup.
func (p *Primary) trip() (trip Time) {
	for _, f := range p.followers {
		if !f.who.Passive {
			trip = max(trip, f.trip)
		}
	}
	return trip
}
