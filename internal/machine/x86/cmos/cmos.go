// SPDX-License-Identifier: Apache-2.0

// Package cmos is a PC's MC146818 real-time clock with its battery-backed memory.
//
// The date is the machine's wall time plus an offset that the guest can set. The offset and the
// memory survive a reset. Interrupt flags are computed when somebody looks, so the clock needs an
// alarm only while an interrupt is enabled.
//
// Source: Motorola MC146818A data sheet.
package cmos

import (
	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
)

// Port selects a register, and the next port accesses it.
const (
	Port  = 0x70
	Ports = 2
)

// Century is the register that holds the first two digits of the year.
const Century = 0x32

const (
	regSeconds = 0 // each of these three is followed by its alarm
	regMinutes = 2
	regHours   = 4
	regWeekday = 6
	regDay     = 7
	regMonth   = 8
	regYear    = 9
	regA       = 10
	regB       = 11
	regC       = 12
	regD       = 13
)

// Bits of the registers A to D. The interrupts have the same bits in B (enabled) and C (occurred).
const (
	updating     = 0x80
	dividerReset = 0x60

	setting = 0x80
	binary  = 0x04
	hours24 = 0x02

	asserted = 0x80
	periodic = 0x40
	alarm    = 0x20
	updated  = 0x10

	batteryGood = 0x80
)

const (
	crystal      = 32768 // hertz
	second       = event.TicksPerSecond
	updateNotice = 2440 // ticks before each second during which register A says updating
)

// Clock is the device.
type Clock struct {
	now  func() event.Ticks
	line bus.Line
	wake func()

	selected  uint8
	registers [128]uint8
	offset    event.Ticks // guest time plus this is Unix time, in ticks
	seen      event.Ticks // the guest time up to which register C is current
}

// New returns a clock that shows wall, Unix time in nanoseconds, at guest time 0. When an enabled alarm
// goes off, it calls wake besides raising line.
func New(now func() event.Ticks, line bus.Line, wake func(), wall uint64) *Clock {
	c := &Clock{now: now, line: line, wake: wake, offset: event.Ticks(wall / (1e9 / second))}
	c.registers[regA], c.registers[regB] = 0x26, hours24
	return c
}

// Wall is the date that the clock shows, as Unix time in nanoseconds.
func (c *Clock) Wall() uint64 { return uint64(c.now()+c.offset) * (1e9 / second) }

// Preset stores bytes in the memory, from a register on.
func (c *Clock) Preset(register int, b ...byte) { copy(c.registers[register:], b) }

// In reads a port.
func (c *Clock) In(port uint16) uint8 {
	if port == Port {
		return 0xff
	}
	now := c.now()
	c.Ring(now)
	v := c.registers[c.selected]
	switch c.selected {
	case regA:
		if !c.stopped() && (now+c.offset)%second >= second-updateNotice {
			v |= updating
		}
	case regC:
		c.registers[regC] = 0
		c.line.Set(false)
	case regD:
		v = batteryGood
	}
	return v
}

// Out writes a port.
func (c *Clock) Out(port uint16, v uint8) {
	if port == Port {
		c.selected = v & 0x7f // the top bit would mask NMIs of the chipset, which raises none
		return
	}
	now := c.now()
	c.Ring(now)
	stopped := c.stopped()
	switch c.selected {
	case regC, regD:
	case regA:
		c.registers[regA] = v &^ updating
	case regSeconds, regMinutes, regHours, regDay, regMonth, regYear, Century:
		c.registers[c.selected], stopped = v, true
	default:
		c.registers[c.selected] = v
	}
	if stopped && !c.stopped() {
		c.offset = event.Ticks(c.shownDate())*second + (now+c.offset)%second - now
	}
	c.interrupt()
}

// stopped reports whether the guest holds the date in order to set it.
func (c *Clock) stopped() bool {
	return c.registers[regB]&setting != 0 || c.registers[regA]&dividerReset == dividerReset
}

// period is that of the periodic interrupt in cycles of the crystal, or 0.
func (c *Clock) period() uint64 {
	rate := c.registers[regA] & 15
	if rate == 1 || rate == 2 {
		rate += 7
	}
	return 1 << rate >> 1
}

// NextAlarm is the next time at which the clock may interrupt.
func (c *Clock) NextAlarm() event.Ticks {
	enabled, due := c.registers[regB], event.Never
	if c.registers[regC]&asserted != 0 {
		return due
	}
	if p := c.period(); enabled&periodic != 0 && p != 0 {
		due = event.Ticks(0).After((c.seen.Cycles(crystal)/p+1)*p, crystal)
	}
	if enabled&(alarm|updated) != 0 && !c.stopped() {
		due = min(due, c.seen+second-(c.seen+c.offset)%second)
	}
	return due
}

// Ring brings the date and the interrupt flags up to now.
func (c *Clock) Ring(now event.Ticks) {
	if p := c.period(); p != 0 && now.Cycles(crystal)/p != c.seen.Cycles(crystal)/p {
		c.registers[regC] |= periodic
	}
	if from, to := uint64(c.seen+c.offset)/second, uint64(now+c.offset)/second; !c.stopped() {
		c.showDate(to)
		if to != from {
			c.registers[regC] |= updated
		}
		if c.alarmBetween(from, to) {
			c.registers[regC] |= alarm
			c.wake()
		}
	}
	c.seen = now
	c.interrupt()
}

// alarmBetween reports whether the alarm matches a second after from, up to and including to.
func (c *Clock) alarmBetween(from, to uint64) bool {
	if c.registers[regB]&alarm == 0 {
		return false
	}
	matches := func(register int, v uint8) bool {
		return c.registers[register+1] >= 0xc0 || c.registers[register+1] == v
	}
	for i := range min(to-from, day) {
		t := to - i
		if matches(regSeconds, c.encode(t%60)) && matches(regMinutes, c.encode(t/60%60)) && matches(regHours, c.encodeHour(t%day/3600)) {
			return true
		}
	}
	return false
}

func (c *Clock) interrupt() {
	high := c.registers[regC]&c.registers[regB]&(periodic|alarm|updated) != 0
	if c.registers[regC] &^= asserted; high {
		c.registers[regC] |= asserted
	}
	c.line.Set(high)
}

// Reset disables the interrupts.
func (c *Clock) Reset() {
	c.registers[regB] &^= periodic | alarm | updated
	c.selected, c.registers[regC] = 0, 0
	c.line.Set(false)
}

// State saves, loads or hashes the clock.
func (c *Clock) State(s *state.Coder) {
	state.U8(s, &c.selected)
	c.selected &= 0x7f
	s.Fixed(c.registers[:])
	state.U64(s, &c.offset)
	state.U64(s, &c.seen)
}
