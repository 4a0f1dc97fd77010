// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"

	"tandem/internal/core/ft"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// # Why may a time slice end early?
//
// Reaching an exact step means interpreting the last few instructions, and the machine polls for I/O about 20,000 times
// a second. Only log entries, timers, vCPU turns and the clock's limit need an exact step; an input is logged wherever
// the slice ended. A guest that only computes gets longer slices for speed, and one that answers clients keeps short
// ones for latency.

// Intervals of a busy guest's clock.
const (
	clockEvery = 2 * ft.Millisecond   // design §1
	clockLimit = 8 * ft.Millisecond   // a guest waits if nobody told it the time for so long
	clockClose = 400 * ft.Microsecond // instead of clockEvery while the backup must follow closely
	nsPerTick  = 1_000_000_000 / event.TicksPerSecond

	startRate = 1 << event.RateShift / 10 // 100 million steps a second
	maxRate   = 1 << (event.RateShift + 10)
	minSteps  = 50_000              // fewer are too few to measure the rate by
	maxSpan   = 30 * ft.Millisecond // of a measurement
)

// pace makes the guest's clock follow the host's. Between two Clock entries it
// runs by the step at the rate measured before, a little slow, so that the next
// one moves it forward; a guest that got ahead is slowed.
type pace struct {
	origin ft.Time // host time of guest tick 0
	rate   uint64
	last   ft.Time // of the last Clock entry
	hurry  ft.Time // until then the interval is clockClose
	held   ft.Time // if not 0, the guest is told no later time than this

	arrears arrears // origin is later than the true one by what this owes

	// On a backup: when origin was last corrected, and the last Clock entry that has arrived.
	learned ft.Time
	told    event.Clock
	toldAt  event.Step

	// Where the measurement of the rate began: the machine has run ever since.
	from struct {
		time ft.Time
		step event.Step
	}
}

// start begins at the machine's own time.
func (p *pace) start(m *machine.Machine, now ft.Time) {
	*p = pace{origin: now - ft.Time(m.Time())*nsPerTick, rate: startRate, learned: now}
	p.follow(m, now)
}

// follow takes over the rate of a Clock entry that a backup has applied.
func (p *pace) follow(m *machine.Machine, now ft.Time) {
	p.resume(m, now)
	if c, _ := m.Clock(); c.Rate > 0 {
		p.rate = c.Rate
	}
}

// maxDrift is the inverse of how fast two hosts' clocks can drift apart: NTP slews each by 500 ppm at most.
const maxDrift = 1000

// learn notes on a backup that the guest's true time has reached t. News can only be late, so the earliest origin is the best one.
func (p *pace) learn(t event.Ticks, now ft.Time) {
	if t <= event.Ticks(ft.Never/nsPerTick/2) {
		p.origin, p.learned = min(p.origin+(now-p.learned)/maxDrift, now-ft.Time(t)*nsPerTick), now
	}
}

// receive learns the time from entries as they arrive. When they are applied, they are older by the lag.
func (p *pace) receive(entries []event.Entry, now ft.Time) {
	for _, e := range entries {
		c, is := e.Input.(event.Clock)
		if !is {
			continue
		}
		if c.Base > p.told.Base+event.Passed(e.Step-p.toldAt, p.told.Rate) { // or else the guest was ahead, and has kept its own time
			p.learn(c.Base, now)
		}
		p.told, p.toldAt = c, e.Step
	}
}

// resume goes on where the machine's time stopped, plus the silence since the
// last entry that told the time.
func (p *pace) resume(m *machine.Machine, now ft.Time) {
	p.last = now
	p.from.time, p.from.step = now, m.Step()
}

func (p *pace) ticks(now ft.Time) event.Ticks {
	return event.Ticks((cmp.Or(p.held, now) - p.origin) / nsPerTick)
}

// hostTime is when the guest's clock should read t.
func (p *pace) hostTime(t event.Ticks) ft.Time {
	if t > event.Ticks(ft.Never/nsPerTick/2) {
		return ft.Never
	}
	return p.origin + ft.Time(t)*nsPerTick
}

// next is when a busy machine is told the time.
func (p *pace) next() ft.Time {
	if p.last < p.hurry {
		return p.last + clockClose
	}
	return p.last + clockEvery
}

// waited is the Clock for a machine that waited: time has passed without steps.
func (p *pace) waited(m *machine.Machine, now ft.Time) event.Clock {
	p.resume(m, now)
	p.catchUp(m, now, true)
	return p.clock(m, now)
}

// tick is the Clock for a machine that ran since the last one.
func (p *pace) tick(m *machine.Machine, now ft.Time) event.Clock {
	p.last = now
	steps, passed := uint64(m.Step()-p.from.step), now-p.from.time
	switch {
	case passed > maxSpan: // the process was stopped, or it has very little of a CPU
		p.resume(m, now)
	case steps >= minSteps && passed > 0:
		measured := uint64(passed) << (event.RateShift - 10) / nsPerTick << 10 / steps
		measured = min(measured, 2*p.rate) // a short stop must not look like a slow host
		p.rate = (3*p.rate + measured - measured/32) / 4
		p.rate = min(max(p.rate, 1), maxRate)
		p.resume(m, now)
	}
	p.catchUp(m, now, false)
	return p.clock(m, now)
}

func (p *pace) clock(m *machine.Machine, now ft.Time) event.Clock {
	c := event.Clock{Base: max(m.Time(), p.ticks(now)), Rate: p.rate}
	if c.Base > p.ticks(now) {
		c.Rate /= 2
	}
	window := uint64(clockLimit/nsPerTick) << event.RateShift / p.rate
	c.Limit = m.Step() + event.Step(max(window, minSteps))
	return c
}
