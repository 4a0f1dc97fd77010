// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"tandem/internal/machine/crash"
	"tandem/internal/machine/event"
)

// Crashes returns the history of the guest's crashes. It stays empty in older machine versions.
func (m *Machine) Crashes() crash.Record { return m.monitor.Record() }

// Reboots counts the resets that the guest has asked for without having crashed. A triple fault is not one of them.
// The count is no part of the machine's state, so two copies may differ in it.
func (m *Machine) Reboots() uint64 { return m.reboots }

// PowerOns grows with every reset, whatever its cause. It is no part of the machine's state either.
func (m *Machine) PowerOns() uint64 { return m.powerOns }

// askForReset is the guest's write to a reset register.
func (m *Machine) askForReset() {
	if !m.reset && !m.Crashes().Down {
		m.reboots++
	}
	m.pressReset()
}

// watchForCrashes gives the board its panic notifier and watchdog, if the machine's version has them.
func (m *Machine) watchForCrashes() {
	m.monitor = crash.New(crash.Config{Now: m.Time, Rescheduled: m.endRun, Drivers: m.driverStarts})
	if b, ok := m.board.(interface{ WatchForCrashes(*crash.Monitor) }); ok && !m.quirk.noCrashDevices {
		b.WatchForCrashes(m.monitor)
	}
}

// endRun makes the running processor return after its current instruction, so that alarms are looked at again.
func (m *Machine) endRun() {
	if m.running != nil {
		m.stop = true
		m.running.Resample()
	}
}

// driverStarts is a number that grows whenever a driver starts a disk or a network card.
func (m *Machine) driverStarts() (n uint64) {
	for _, s := range m.slots {
		if d, ok := s.(interface{ Starts() uint64 }); ok {
			n += d.Starts()
		}
	}
	return n
}

// nextAlarm is the guest time at which a clock of the board or the watchdog rings; ok is false if none will.
func (m *Machine) nextAlarm() (t event.Ticks, ok bool) {
	t, ok = m.board.NextAlarm()
	if due, armed := m.monitor.NextAlarm(); armed && (!ok || due < t) {
		return due, true
	}
	return t, ok
}
