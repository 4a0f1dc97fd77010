// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/ft"
	"tandem/machine/event"
	"tandem/vswitch"
)

// backlog estimates how many requests wait inside the guest, and so decides what is batched.
//
// Each frame or disk completion that the guest receives counts as one piece of work, and each frame or
// disk request that it emits finishes one. Bare TCP acknowledgements are not counted. While more
// than one piece is unfinished, the guest has enough to do: further inputs wait outside and then
// arrive with a single interrupt, and log entries wait to share a message. A lone request never
// finds a backlog, and so waits for nothing.
//
// The estimate is too high when inputs need no answer. So it is reset when the guest goes idle,
// and when inputs have waited for their limit.
type backlog struct {
	work  int
	until ft.Time // inputs wait no longer than this

	// Whether the backlog lasts is judged for one loadPeriod at a time.
	periodEnd ft.Time
	queued    int // inputs that had to queue behind others in this period
	loaded    bool
}

const (
	waitPerRequest = 100 * ft.Microsecond // how long inputs may wait for each piece of unfinished work
	maxInputWait   = ft.Millisecond
	logLinger      = 200 * ft.Microsecond // how long a held output's entries may wait for others

	loadPeriod = 10 * ft.Millisecond
	loadInputs = 16 // queued inputs in a period that make a guest loaded
)

// received counts an input that the guest was given.
func (b *backlog) received(now ft.Time, in event.Input) {
	n := 0
	switch in := in.(type) {
	case event.DiskDone:
		n = 1
	case event.Frames:
		for _, f := range in.Frames {
			if !vswitch.IsBareAck(f.Data) {
				n++
			}
		}
	}
	if n == 0 {
		return
	}
	b.work += n
	b.queued += min(n, b.work-1)
	b.until = now + min(ft.Time(b.work)*waitPerRequest, maxInputWait)
}

// emitted counts an output of the guest.
func (b *backlog) emitted(o event.OutputBody) {
	switch o := o.(type) {
	case event.DiskRequest:
	case event.FrameOut:
		if vswitch.IsBareAck(o.Frame.Data) {
			return
		}
	default:
		return
	}
	b.work = max(b.work-1, 0)
}

// update corrects the estimate before it is used.
func (b *backlog) update(now ft.Time, idle bool) {
	if idle || now >= b.until {
		b.work = 0
	}
	if now >= b.periodEnd {
		b.loaded = b.queued >= loadInputs && now < b.periodEnd+loadPeriod
		b.periodEnd, b.queued = now+loadPeriod, 0
	}
}

// busy reports whether the guest has enough to do without further inputs.
func (b *backlog) busy() bool { return b.work > 1 }

// linger is how long the log entries of a held output may wait for more.
func (b *backlog) linger() ft.Time {
	if b.busy() {
		return logLinger
	}
	return 0
}

// due is when the estimate changes by itself.
func (b *backlog) due() ft.Time {
	switch {
	case b.busy():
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
