// SPDX-License-Identifier: Apache-2.0

package machine

import "tandem/machine/event"

// deferredDue is the first step at which a network card must raise an interrupt that it has deferred.
func (m *Machine) deferredDue() event.Step {
	first := never
	for _, d := range m.cards {
		if due, ok := d.InterruptDue(); ok {
			first = min(first, due)
		}
	}
	return first
}

// raiseDeferred raises the deferred interrupts that are due, or all of them if the guest is idle.
// It is called after each turn. A turn always ends at the due step and where a vCPU begins to wait,
// so the result does not depend on where else Run was told to stop.
func (m *Machine) raiseDeferred() {
	for _, d := range m.cards {
		if due, ok := d.InterruptDue(); ok && (m.step >= due || m.idle()) {
			d.RaiseDeferred()
		}
	}
}

func (m *Machine) idle() bool {
	_, runs := m.pickCPU()
	return !runs
}
