// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"math"

	"tandem/internal/machine/event"
)

// A guest's date is a base plus guest time, on every board. It falls behind the host's while the
// machine lies in a snapshot, while its host sleeps, and when the host's clock is set forward.
// It catches up by a jump of guest time. That is an ordinary Clock entry, which every machine
// version, recording and backup knows. Guest time never runs backward, so a date that is ahead stays.

const nanosPerTick = 1_000_000_000 / event.TicksPerSecond

// Wall is the date that the board would tell a booting guest, as Unix time in nanoseconds.
func (m *Machine) Wall() uint64 {
	if b, ok := m.board.(interface{ Wall() uint64 }); ok { // it has a clock that the guest can set
		return b.Wall()
	}
	return m.cfg.Wall + uint64(m.Time())*nanosPerTick
}

// WallLag is how far guest time must jump for the guest's date to reach wall, which is Unix time
// in nanoseconds. It leaves out what a guest has set its own clock back by.
func (m *Machine) WallLag(wall uint64) event.Ticks {
	has := max(m.Wall(), m.cfg.Wall+uint64(m.Time())*nanosPerTick)
	if m.cfg.Wall == 0 || wall <= has || wall > math.MaxInt64 {
		return 0
	}
	return event.Ticks((wall - has) / nanosPerTick)
}

// HasNarrowCounters reports whether the guest may be a system that reads few bits of its counters, and is told the time
// by Clock entries. Linux, which is all that boots without firmware, reads 64 bits.
func (m *Machine) HasNarrowCounters() bool { return m.cfg.Boot.Mode.PCFirmware() && !m.cfg.Checkpoints }

// CatchUp brings the date of a machine that was restored from a snapshot forward to wall. To the
// guest it is as if it had been paused. No entry says so: call it before the machine has a log.
// With narrow counters it leaves the date to the Clock entries that follow.
func (m *Machine) CatchUp(wall uint64) error {
	lag := m.WallLag(wall)
	if lag == 0 {
		return nil
	}
	if b, ok := m.board.(interface{ NotePause() }); ok {
		b.NotePause()
	}
	if m.HasNarrowCounters() {
		return nil
	}
	return m.setClock(event.Clock{Base: m.Time() + lag, Rate: m.clock.Rate, Limit: m.step})
}
