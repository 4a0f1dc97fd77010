// SPDX-License-Identifier: Apache-2.0

package checkpoint

import (
	"tandem/internal/core/ft"
	"tandem/internal/machine/event"
)

const (
	// transitTime is how long a checkpoint should occupy the link while there are clients. An output waits for two:
	// the one on its way, and its own.
	transitTime = 35 * ft.Millisecond
	// quietTransitTime is the same for a guest whose outputs have not waited lately. It then sends a hot page less often.
	quietTransitTime = 200 * ft.Millisecond
	lately           = 2 * ft.Second

	// assumedRate is the link's rate until it is measured, in bytes per millisecond: 1 Gbit/s.
	assumedRate = 125_000
	// The bounds of pacer.small.
	tinyGroup, smallGroup = 16 << 10, 256 << 10
	// shortestRun is how long the guest runs between two checkpoints at least.
	shortestRun = ft.Millisecond / 4
)

// pacer slows a guest down that writes faster than the link carries its checkpoints. The written pages are known only
// at a pause. So the last checkpoint tells how fast the guest writes, and it gets the time that fills the next one.
type pacer struct {
	inFlight  []flight // oldest first
	arrived   ft.Time  // the last acknowledgement
	roundTrip ft.Time  // the shortest transit, or 0
	rate      int64    // bytes per millisecond

	last    flight
	started ft.Time // the present run, moved forward by its rests
	resting bool
	seen    ft.Time // the rest is counted up to here

	clientsUntil, limitsUntil ft.Time
}

// flight is a group on its way to the backups.
type flight struct {
	end   event.Seq
	bytes int64
	ran   ft.Time // the guest, to write that much
	sent  ft.Time
}

// sent notes a checkpoint, for which the guest was paused between two moments.
func (p *pacer) sent(f flight, paused, resumed ft.Time) {
	if p.resting {
		paused = p.seen
	}
	f.ran = min(paused-p.started, ft.Second)
	p.inFlight, p.last, p.started, p.resting = append(p.inFlight, f), f, resumed, false
}

// acknowledged measures the link by the groups up to entry safe.
func (p *pacer) acknowledged(now ft.Time, safe event.Seq) {
	if len(p.inFlight) == 0 || p.inFlight[0].end > safe {
		return
	}
	sent, bytes := p.inFlight[0].sent, int64(0)
	for ; len(p.inFlight) > 0 && p.inFlight[0].end <= safe; p.inFlight = p.inFlight[1:] {
		bytes += p.inFlight[0].bytes
	}
	took := max(now-max(sent+p.roundTrip, p.arrived), shortestRun)
	switch rate := bytes * int64(ft.Millisecond) / int64(took); {
	case bytes >= p.small():
		p.rate = rate
	case bytes >= tinyGroup && took > transitTime/2 && p.roundTrip > 0: // the link is narrow, or the backup was held up once
		p.rate = max(rate, p.rate/2)
	case p.roundTrip == 0 || now-sent < p.roundTrip:
		p.roundTrip = now - sent
	case bytes >= tinyGroup:
		p.rate = max(rate, p.rate)
	}
	p.arrived = now
}

// small is the size below which a group measures no rate, and is no reason to slow the guest down.
func (p *pacer) small() int64 {
	return min(max(p.rate*int64(transitTime/ft.Millisecond)/4, tinyGroup), smallGroup)
}

// restAt is when the guest will have filled the next checkpoint. That may occupy the link for an allowed time, if that is longer.
func (p *pacer) restAt(allowed ft.Time) ft.Time {
	if p.last.bytes < p.small() {
		return ft.Never
	}
	transit := quietTransitTime
	if p.last.sent < p.clientsUntil {
		transit = transitTime
	}
	room := max(p.rate*int64(max(transit, allowed, p.roundTrip)/ft.Millisecond), 2*p.small())
	for _, queued := range p.inFlight[min(1, len(p.inFlight)):] {
		room -= queued.bytes
	}
	if room <= 0 {
		return 0
	}
	return p.started + max(p.last.ran*ft.Time(min(room, LogBuffer))/ft.Time(p.last.bytes), shortestRun)
}

// Rests reports whether the vCPUs must stand still, because the link has not taken what they have written. The arguments
// are those of Due.
func (r *Recorder) Rests(safe event.Seq, held bool) bool {
	p, now := &r.pacer, r.now()
	if !held || r.pages == nil { // safe says nothing about the link
		*p = pacer{rate: assumedRate, started: r.resumed}
		return false
	}
	if p.resting {
		p.started += now - p.seen
		r.stats.Rested += now - p.seen
	}
	if r.group.awaited {
		p.clientsUntil = now + lately
	}
	p.acknowledged(now, safe)
	if p.resting, p.seen = now >= r.RestAt(), now; p.resting && len(p.inFlight) > 0 {
		p.limitsUntil = now + lately
	}
	return p.resting
}

// RestAt is when the vCPUs have written as much as the next checkpoint should hold.
func (r *Recorder) RestAt() ft.Time { return r.pacer.restAt(max(r.cfg.MaxDelay, r.cfg.FreeLag)) }

// Patience is how long an output may wait without any fault of a backup.
func (r *Recorder) Patience() ft.Time {
	if r.pacer.last.bytes < r.pacer.small() {
		return r.cfg.MaxDelay
	}
	return 2 * max(transitTime, r.cfg.MaxDelay, r.cfg.FreeLag)
}
