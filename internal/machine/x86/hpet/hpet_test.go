// SPDX-License-Identifier: Apache-2.0

package hpet

import (
	"slices"
	"testing"

	"tandem/internal/machine/event"
)

type wire struct {
	now   *event.Ticks
	high  bool
	rises []event.Ticks
}

func (w *wire) Set(level bool) {
	if level && !w.high {
		w.rises = append(w.rises, *w.now)
	}
	w.high = level
}

// rig returns a device, the legacy line and first pin of its timer 0, and a function that lets time pass.
func rig() (d *Device, legacyLine, pin *wire, until func(event.Ticks)) {
	now := new(event.Ticks)
	var wires [Timers]Wires
	for i := range wires {
		for j := range wires[i].Pins {
			wires[i].Pins[j] = &wire{now: now}
		}
	}
	legacyLine, pin = &wire{now: now}, &wire{now: now}
	wires[0].Legacy, wires[0].Pins[0] = legacyLine, pin
	d = New(func() event.Ticks { return *now }, wires)
	return d, legacyLine, pin, func(end event.Ticks) {
		for d.NextAlarm() <= end {
			*now = d.NextAlarm()
			d.Ring(*now)
		}
		*now = end
	}
}

// A periodic 32-bit timer, programmed as Linux does it, keeps its period when the counter wraps.
func TestPeriodic(t *testing.T) {
	d, line, _, until := rig()
	d.Store(regCounter, 8, 1<<32-150)
	d.Store(regConfig, 4, enabled|legacy)
	d.Store(regTimers, 4, interrupts|periodic|setValue|narrow)
	d.Store(regTimers+8, 4, 1<<32-100)
	d.Store(regTimers+8, 4, 70)
	until(200)
	if !slices.Equal(line.rises, []event.Ticks{50, 120, 190}) {
		t.Errorf("interrupts at %v", line.rises)
	}
	d.Store(regConfig, 4, 0)
	until(1000)
	if v, _ := d.Load(regCounter, 8); v != 1<<32+50 || len(line.rises) != 3 {
		t.Errorf("stopped: the counter is %#x, interrupts at %v", v, line.rises)
	}
}

// A level-triggered timer holds its pin until the guest clears the status.
func TestLevel(t *testing.T) {
	d, _, pin, until := rig()
	d.Store(regTimers, 8, interrupts|level|FirstPin<<routeShift)
	d.Store(regTimers+8, 8, 30)
	d.Store(regConfig, 8, enabled)
	until(100)
	if status, _ := d.Load(regStatus, 4); status != 1 || !pin.high || pin.rises[0] != 30 {
		t.Errorf("status %d, interrupts at %v", status, pin.rises)
	}
	if d.Store(regStatus, 4, 1); pin.high || d.NextAlarm() != event.Never {
		t.Error("the interrupt has not ended")
	}
}

// OpenBSD refuses a counter whose period is longer than 100 ns, and reads the period as half of a register.
func TestOpenBSDPeriod(t *testing.T) {
	d, _, _, _ := rig()
	if femtos, _ := d.Load(regCapabilities+4, 4); femtos == 0 || femtos > 100_000_000 {
		t.Errorf("the period is %d fs", femtos)
	}
}
