// SPDX-License-Identifier: Apache-2.0

// Package crash notices that a guest has died. It has the devices by which a guest says so, a
// panic notifier and two kinds of watchdog, and the Monitor that they all report to.
//
// Nothing here resets a machine. That is a policy, which the primary applies by logging an
// ordinary reset. The Monitor is part of the machine's state, so a backup that takes over knows of
// a crash and of the crashes before it.
//
// # Why does the primary reset a crashed guest, and not the machine itself?
//
// The machine only records the crash. If it also reset itself, the policy would be part of its state, and changing the
// policy would need a new kind of log entry. The primary logs an ordinary reset instead. The time of the crash and the
// number of crashes in a row are in the machine's state, so a backup that takes over waits just as long.
//
// The x86-64 watchdog is described by ACPI's WDAT table, because Debian's cloud and generic kernels both have its
// driver and it takes three registers and no PCI slot. Images load the driver but do not feed the watchdog. That would
// wake an idle guest, and only the guest's owner knows how long it may stall.
package crash

import (
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
)

// Cause says how a guest has died. A later one in this list replaces an earlier one.
type Cause uint8

// The causes.
const (
	Dump     Cause = iota + 1 // the kernel has panicked, and starts a crash kernel that writes a dump
	Watchdog                  // the guest has stopped feeding its watchdog
	Panic                     // the kernel has panicked
)

// String is a clause about the guest, such as "its kernel panicked".
func (c Cause) String() string {
	switch c {
	case Dump:
		return "its kernel panicked, and a crash kernel is writing a dump"
	case Watchdog:
		return "its watchdog expired"
	case Panic:
		return "its kernel panicked"
	}
	return "it has not crashed"
}

// Record is the history of a machine's crashes.
type Record struct {
	Count uint64      // since the machine was switched on
	Down  bool        // the guest has neither been reset nor recovered since the last crash
	Cause Cause       // of the last crash
	At    event.Ticks // guest time of the last crash
	InRow uint64      // 1 for the last crash, plus the crashes that each came within steadyTime of running before it
}

const (
	second = event.TicksPerSecond

	// steadyTime is how long a guest must run for its next crash to be the first in a row.
	steadyTime = 10 * 60 * second
	// graceTime is added to the watchdog's timeout, counted from when the machine notices the timeout.
	// Guest time jumps after a pause or a snapshot, and the guest must get a chance to run then.
	graceTime = 5 * second
	// dumpTime replaces graceTime if another kernel has started since the watchdog was fed. Linux starts
	// its crash kernel without telling anybody, and the crash kernel may have no driver for the watchdog.
	dumpTime = 30 * 60 * second
)

// Config connects a Monitor to its machine.
type Config struct {
	// Now is the guest time at the current step.
	Now func() event.Ticks
	// Rescheduled is called when a guest's store has changed NextAlarm.
	Rescheduled func()
	// Drivers returns a number that changes when the drivers of disks or network cards start again.
	Drivers func() uint64
}

// Monitor keeps a machine's Record and the watchdog's timer.
type Monitor struct {
	cfg    Config
	record Record
	since  event.Ticks // when the guest last started or recovered

	stage   stage
	due     event.Ticks // when the stage ends
	drivers uint64      // Config.Drivers when the watchdog was fed
}

// stage is how far the watchdog's timer has come.
type stage uint8

const (
	stopped stage = iota
	counting
	late    // the timeout has passed, and graceTime runs
	dumping // graceTime has passed under another kernel, and dumpTime runs
)

// New returns the Monitor of a machine that has never crashed.
func New(cfg Config) *Monitor { return &Monitor{cfg: cfg} }

// Record returns the history so far.
func (m *Monitor) Record() Record { return m.record }

// crashed notes a crash, unless the guest is already known to be as dead as that.
func (m *Monitor) crashed(cause Cause) {
	r, now := &m.record, m.cfg.Now()
	if r.Down && r.Cause >= cause {
		return
	}
	if now-m.since >= steadyTime {
		r.InRow = 0
	}
	*r = Record{Count: r.Count + 1, Down: true, Cause: cause, At: now, InRow: r.InRow + 1}
}

// feed starts the watchdog's timeout from the beginning.
func (m *Monitor) feed(timeout event.Ticks) {
	m.recover()
	m.stage, m.due, m.drivers = counting, m.cfg.Now()+timeout, m.cfg.Drivers()
	m.cfg.Rescheduled()
}

// stop stops the watchdog.
func (m *Monitor) stop() {
	m.recover()
	m.stage = stopped
	m.cfg.Rescheduled()
}

// recover ends a crash that only the watchdog has seen, because the guest is running after all.
func (m *Monitor) recover() {
	if m.record.Down && m.record.Cause == Watchdog {
		m.record.Down, m.since = false, m.cfg.Now()
	}
}

// NextAlarm is the guest time at which Ring must be called; ok is false while the watchdog is stopped.
func (m *Monitor) NextAlarm() (t event.Ticks, ok bool) { return m.due, m.stage != stopped }

// Ring lets the watchdog see the time.
func (m *Monitor) Ring(now event.Ticks) {
	switch {
	case m.stage == stopped || now < m.due:
	case m.stage == counting:
		m.stage, m.due = late, now+graceTime
	case m.stage == late && (m.cfg.Drivers() != m.drivers || m.record.Down && m.record.Cause == Dump):
		m.stage, m.due = dumping, now+dumpTime
	default:
		m.stage = stopped
		m.crashed(Watchdog)
	}
}

// Reset notes that the machine starts again. The history stays.
func (m *Monitor) Reset() {
	m.record.Down, m.since, m.stage = false, m.cfg.Now(), stopped
}

// State visits all of the Monitor's state.
func (m *Monitor) State(c *state.Coder) {
	r := &m.record
	state.U64(c, &r.Count)
	c.Bool(&r.Down)
	state.U8(c, &r.Cause)
	state.U64(c, &r.At)
	state.U64(c, &r.InRow)
	state.U64(c, &m.since)
	state.U8(c, &m.stage)
	state.U64(c, &m.due)
	state.U64(c, &m.drivers)
	if r.Cause > Panic || m.stage > dumping || r.Down && r.InRow == 0 {
		c.Fail("crash monitor: cause %d, %d crashes in a row, watchdog in stage %d", r.Cause, r.InRow, m.stage)
	}
}
