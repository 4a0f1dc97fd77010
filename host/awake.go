// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"golang.org/x/sys/unix"

	"tandem/world"
)

// A processor that sleeps for a millisecond comes back with cold caches, the more so where
// others share them. A busy backup waits for its primary's log hundreds of times a second, and
// the primary goes at its pace. So a loop that works most of the time looks around while it
// waits, up to awakeFor.
const (
	awakeFor   = world.Time(5 * time.Millisecond)
	loadPeriod = world.Time(20 * time.Millisecond)
)

// load says how a loop spends its time.
type load struct {
	busy  bool       // three quarters of the last period or more were work
	began world.Time // of this period
	idle  world.Time // in it
}

// waited ends a wait.
func (l *load) waited(from, to world.Time) {
	l.idle += to - from
	if d := to - l.began; d >= loadPeriod {
		l.busy = l.idle <= d/4
		l.began, l.idle = to, 0
	}
}

// Thrifty says whether the loop must sleep whenever it waits, for others want its processor.
// It is for the loop's own goroutine.
func (w *Waker) Thrifty(yes bool) { w.thrifty = yes }

// Expect has the next waits spin for up to d before they sleep, because something urgent is about to arrive.
// It is for the loop's own goroutine.
func (w *Waker) Expect(d world.Time) { w.expects = d }

// Spun returns the CPU time that the loop has spent spinning, or helping the offload thread, instead of sleeping.
// It is for the loop's own goroutine.
func (w *Waker) Spun() world.Time { return w.spun }

// help begins a wait with a round of the offload thread's tasks. They wake the loop if they have received something.
func (w *Waker) help() {
	if w.thrifty || !w.offload.Active() {
		return
	}
	began := threadTime()
	w.offload.Help()
	w.spun += threadTime() - began
}

// threadTime returns the CPU time of the calling thread.
func threadTime() world.Time {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // every Linux has this clock
	return world.Time(t.Nano())
}

// preempted is a time between two readings of the clock that shows that the thread did not run.
const preempted = world.Time(10 * time.Microsecond)

// lookAround is a Wait without sleep, and reports whether something has come. If nothing has,
// it is time, or the loop must sleep: it is thrifty, or the kernel would have to be asked.
func (w *Waker) lookAround(clock world.Clock, until world.Time) bool {
	if w.ring == nil || w.thrifty {
		return false
	}
	for now := clock.Now(); !w.bell.Rung(); {
		before := now
		if now = clock.Now(); now-before < preempted {
			w.spun += now - before
		}
		switch stirs, known := w.ring.Stirs(); {
		case stirs:
			return true
		case !known || now >= until:
			return false
		}
	}
	w.bell.Reset()
	return true
}
