// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// # Why is a pause made up in strides, and only for guests with firmware?
//
// FreeBSD reads 32 bits of its counter, and must see each wrap. Real-time catch-up, as QEMU does for lost ticks, would
// leave the date wrong for as long as the pause had lasted. Strides of a second take some milliseconds each, and are
// ordinary Clock entries, so they need no new machine version. A directly booted guest is Linux, which reads 64 bits
// and is better served by one jump.
//
// # Why does the guest's date catch up by a jump in guest time?
//
// On both boards the date is a base plus guest time. A jump is an ordinary Clock entry, so it needs no new machine
// version, and older backups can replay it. It is also the only way to correct a running guest without an agent. The
// price is that a resumed guest's timers expire, and that a date which is ahead of the host's cannot be corrected.

const (
	// stride is well below the time in which a narrow counter wraps: 4.29 s for 32 bits of the TSC, and 4.69 s for the PM timer.
	stride = event.TicksPerSecond
	// timerSlack is how far a stride may go beyond the timer that an idle guest has set.
	timerSlack = stride / 10
	// strideSteps is what a busy guest executes between two strides. Every vCPU has a turn in that many steps.
	strideSteps = 2_000_000
	// maxArrears is the longest pause that is made up in strides, which takes some seconds. A longer one is a single jump.
	maxArrears = 15 * 60 * event.TicksPerSecond
)

// arrears is time that has passed, and that the guest has not been told of yet.
//
// A guest that reads a narrow counter loses each whole wrap that it does not see. So after a pause its time advances
// in strides, and between two of them it runs long enough to take its timer interrupt.
type arrears struct {
	owed event.Ticks
	// At the last stride:
	step    event.Step
	pending []event.DiskRequest
}

// withhold returns the part of the time until now that the guest must not be told of yet. If the machine has
// waited, it has dealt with the last stride.
func (a *arrears) withhold(m *machine.Machine, now event.Ticks, waited bool) event.Ticks {
	hasRun := waited || m.Step()-a.step >= strideSteps
	if a.owed > 0 && (!hasRun || a.awaitsDisk(m)) && now <= m.Time()+a.owed+stride {
		return a.owed
	}
	reach := m.Time() + stride
	if timer, armed := m.NextTimer(); armed && waited && timer < now {
		reach = max(reach, timer+timerSlack)
	} else if armed && waited {
		reach = now // the guest has asked to sleep for longer than this
	}
	if now <= reach || now-reach > maxArrears {
		*a = arrears{}
		return 0
	}
	*a = arrears{owed: now - reach, step: m.Step(), pending: m.PendingDisk()}
	return a.owed
}

// awaitsDisk reports whether a request has been unanswered since the last stride. More strides would make its driver time out.
func (a *arrears) awaitsDisk(m *machine.Machine) bool {
	return len(a.pending) > 0 && slices.ContainsFunc(m.PendingDisk(), func(q event.DiskRequest) bool {
		return slices.ContainsFunc(a.pending, func(old event.DiskRequest) bool { return old.Device == q.Device && old.ID == q.ID })
	})
}

// catchUp moves the origin so that the next Clock entry makes one stride at most.
func (p *pace) catchUp(m *machine.Machine, now ft.Time, waited bool) {
	if !m.HasNarrowCounters() {
		return
	}
	p.origin -= ft.Time(p.arrears.owed) * nsPerTick
	p.origin += ft.Time(p.arrears.withhold(m, p.ticks(now), waited)) * nsPerTick
}

// isCatchingUp reports whether the next stride waits only for the guest to run.
func (p *pace) isCatchingUp(m *machine.Machine) bool {
	return p.arrears.owed > 0 && !p.arrears.awaitsDisk(m)
}

// wakeAt is when an idle machine must be told the time.
func (p *pace) wakeAt(m *machine.Machine) ft.Time {
	if p.isCatchingUp(m) {
		return p.last
	}
	if t, ok := m.NextTimer(); ok {
		return p.hostTime(t)
	}
	return ft.Never
}
