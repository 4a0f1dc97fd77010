// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"math/bits"

	"tandem/ft"
	"tandem/machine/event"
	"tandem/vswitch"
)

// backlog estimates how many requests wait inside the guest, and so decides what is batched.
//
// A connection has a request waiting from when the guest receives data on it until the guest sends
// data on it. A disk completion waits until the guest makes its next disk request. While more than
// one request waits, the guest has enough to do: further inputs are kept outside for a limited time
// and then arrive with a single interrupt, and log entries wait to share a message. A lone request
// never finds a backlog, and so waits for nothing.
//
// The estimate is too high when inputs need no answer. So it is reset when the guest goes idle, and
// requests that stay unanswered for a whole period are forgotten.
type backlog struct {
	flows       uint64 // the connections with a request, by hash
	stale       uint64 // those among them that have had no traffic in this period
	completions int
	until       ft.Time // inputs wait no longer than this

	spareCores bool // see World.SpareCores

	updated ft.Time // the last call of update
	working bool    // the guest was not idle then

	periodEnd   ft.Time
	queued      int     // requests that had to queue behind others in this period
	worked      ft.Time // how long the guest has not been idle in it
	perRequest  ft.Time // how long it worked for each queued request, in the last period that had many
	loaded      bool    // a recent period had many queued requests; or, with spare cores, some and was mostly work
	loadedUntil ft.Time // the first period that begins after this is not loaded, unless the load goes on
}

const (
	waitPerRequest = 100 * ft.Microsecond // how long inputs may wait for each unfinished request
	maxInputWait   = ft.Millisecond
	leastBusyTime  = 100 * ft.Microsecond // see busyTime
	logLinger      = 200 * ft.Microsecond // how long a held output's entries may wait for others

	backlogPeriod = 10 * ft.Millisecond
	loadRequests  = 16                // queued requests in a period that make any guest loaded
	loadLasts     = 3 * backlogPeriod // so that a short pause of the clients or the host does not end it
)

// received counts an input that the guest was given.
func (b *backlog) received(now ft.Time, in event.Input) {
	before := b.work()
	switch in := in.(type) {
	case event.DiskDone:
		b.completions++
	case event.Frames:
		for _, f := range in.Frames {
			bit := flowBit(f)
			b.flows, b.stale = b.flows|bit, b.stale&^bit
		}
	default:
		return
	}
	b.queued += max(b.work()-max(before, 1), 0)
	b.deferInputs(now)
}

// polled notes that the devices were asked for inputs. If none came, a loaded guest still has its backlog.
func (b *backlog) polled(now ft.Time) {
	if b.loaded {
		b.deferInputs(now)
	}
}

func (b *backlog) deferInputs(now ft.Time) {
	b.until = now + min(ft.Time(b.work())*waitPerRequest, maxInputWait)
}

// emitted counts an output of the guest.
func (b *backlog) emitted(o event.OutputBody) {
	switch o := o.(type) {
	case event.DiskRequest:
		b.completions = max(b.completions-1, 0)
	case event.FrameOut:
		b.flows &^= flowBit(o.Frame)
	}
}

// flowBit is the bit of a frame's connection in backlog.flows, or 0 for a bare acknowledgement.
func flowBit(f event.Frame) uint64 {
	if hash, ok := vswitch.Flow(f.Data); ok {
		return 1 << (hash % 64)
	}
	return 0
}

// work is the number of unfinished requests. A disk completion may belong to a client's request,
// so the two counts are not added.
func (b *backlog) work() int { return max(bits.OnesCount64(b.flows), b.completions) }

// update corrects the estimate before it is used.
func (b *backlog) update(now ft.Time, idle bool) {
	if b.working {
		b.worked += now - b.updated
	}
	if b.updated, b.working = now, !idle; idle {
		b.flows = 0
	}
	if idle || now >= b.until {
		b.completions = 0
	}
	if now >= b.periodEnd {
		b.flows &^= b.stale
		if b.queued >= loadRequests {
			b.perRequest = b.worked / ft.Time(b.queued)
		}
		if b.queued >= loadRequests || b.spareCores && b.queued > 0 && b.worked >= backlogPeriod/2 {
			b.loadedUntil = b.periodEnd + loadLasts
		}
		b.loaded = now < b.loadedUntil
		b.periodEnd, b.queued, b.worked, b.stale = now+backlogPeriod, 0, 0, b.flows
	}
}

// defers reports whether inputs are to be kept outside the guest for now.
func (b *backlog) defers(now ft.Time) bool { return b.work() > 1 && now < b.until }

// linger is how long the log entries of a held output may wait for more. A loaded guest that is not idle may
// have more to send than the estimate says, because an answer can have several frames.
func (b *backlog) linger() ft.Time {
	if b.work() > 1 || b.loaded && b.working {
		return logLinger
	}
	return 0
}

// busyTime is how long a loaded guest runs before its frames are collected. It is a quarter of the time that the
// waiting requests take, so that the clients of the first answers can ask again before the guest runs out of work.
func (b *backlog) busyTime() ft.Time {
	return min(max(ft.Time(b.work())*b.perRequest/4, leastBusyTime), maxInputWait)
}

// due is when the replica must look at the estimate again.
func (b *backlog) due(now ft.Time) ft.Time {
	switch {
	case b.defers(now):
		return b.until
	case b.loaded:
		return b.periodEnd
	}
	return ft.Never
}

// followBacklog brings the estimate up to date, and tells the protocol and the world.
func (r *primary) followBacklog() {
	r.backlog.update(r.now, r.idle)
	r.ft.Linger(r.now, r.backlog.linger())
	if r.w.Loaded != nil {
		r.w.Loaded(r.backlog.loaded)
	}
}
