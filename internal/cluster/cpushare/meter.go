// SPDX-License-Identifier: Apache-2.0

package cpushare

import "time"

// Supply says how well a thread is supplied with CPU time.
type Supply string

// A thread that is Short would be Starved if it had to do a little more. The gap between the two
// keeps a VM from moving to a host that is hardly better.
const (
	Enough  Supply = ""
	Short   Supply = "short"   // it wants to run for a quarter of the time or more, and gets less than 30 % of that
	Starved Supply = "starved" // it wants to run for half of the time or more, and gets less than 10 % of that
)

const (
	// timeConstant is the time constant of the means.
	timeConstant = 2 * time.Second
	// holdTime is how long a thread must have been starved before that is reported, and how long it still counts as
	// short after a shortage. So hosts that share a fault all report it before any VM moves, and until none can.
	holdTime = 5 * time.Second
)

// Meter judges the samples of one thread. It reads no clock, and its zero value is ready for use.
type Meter struct {
	last         Sample
	first        time.Time // of the samples
	wanted, used float64   // mean fractions of the time
	unstarved    time.Time // the last moment at which it was not starved
	short        time.Time // the last moment at which it was short
}

// Idle reports whether the thread has hardly wanted to run recently.
func (m *Meter) Idle() bool { return m.wanted < 0.03 }

// HasVerdict reports whether the samples have lasted long enough to show that a thread is starved.
func (m *Meter) HasVerdict() bool { return m.last.Time.Sub(m.first) >= 2*holdTime }

// Add takes the next sample, and returns the verdict.
func (m *Meter) Add(s Sample) Supply {
	passed, used := s.Time.Sub(m.last.Time), s.Used-m.last.Used
	if m.last = s; m.first.IsZero() {
		m.first = s.Time
	}
	if passed > 0 && passed < holdTime {
		awake, weight := 0.0, float64(passed)/float64(passed+timeConstant)
		if s.Awake {
			awake = 1
		}
		m.wanted += (awake - m.wanted) * weight
		m.used += (float64(used)/float64(passed) - m.used) * weight
	}
	if passed >= holdTime || m.wanted < 0.5 || m.used >= 0.1*m.wanted {
		m.unstarved = s.Time
	}
	if m.wanted >= 0.25 && m.used < 0.3*m.wanted {
		m.short = s.Time
	}
	switch {
	case s.Time.Sub(m.unstarved) >= holdTime:
		return Starved
	case s.Time.Sub(m.short) < holdTime:
		return Short
	}
	return Enough
}
