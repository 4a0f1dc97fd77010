// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"fmt"
	"slices"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/x86/pc"
)

const (
	// lookDelay is how long after an access the machine is looked at, if it has emitted nothing. The access may have
	// printed a character, made room for an input or reported a crash.
	lookDelay = event.TicksPerSecond / 200
	// maxOutputs is how many outputs may wait before the processors must stop.
	maxOutputs = 1024
)

// Native is a PC as the host's processors see it. It executes no steps, and is not deterministic. Its devices act when
// a processor accesses them, when an input is applied, and when they are told the time. Only one thread at a time may
// call it or its Machine.
type Native struct {
	*pc.Native
	m      *Machine
	lookAt event.Ticks
}

// Native returns the machine's side for the host's processors, or nil if its processors are emulated.
func (m *Machine) Native() *Native { return m.native }

// Tick tells the devices the guest time.
func (n *Native) Tick(now event.Ticks) {
	m := n.m
	m.clock = event.Clock{Base: max(now, m.clock.Base)}
	m.ringAlarm()
	if now >= n.lookAt {
		m.uart.Flush()
		n.lookAt = event.Never
	}
}

// Access is that of the board. It reports whether the machine's owner must look at the machine or at its NextTimer.
func (n *Native) Access(port bool, at uint64, data []byte, store bool) (attention bool) {
	m := n.m
	blocked := slices.ContainsFunc(m.cards, card.Waiting)
	n.Native.Access(port, at, data, store)
	attention, m.stop = m.stop || blocked || n.lookAt == event.Never, false
	n.lookAt = min(n.lookAt, m.Time()+lookDelay)
	return attention
}

// TripleFault reports that a processor has shut down, which resets a PC.
func (n *Native) TripleFault() { n.m.pressReset() }

// MustStop reports that the processors must not run now.
func (n *Native) MustStop() bool {
	m := n.m
	return m.exited || m.reset || m.held() || m.outputs.Len() >= maxOutputs
}

// deviceMemory is RAM as devices must access it.
func (m *Machine) deviceMemory() bus.Memory {
	if b, ok := m.board.(*pc.Board); ok {
		return b.DeviceMemory()
	}
	return m.ram
}

func (c *Config) checkNative() error {
	switch {
	case c.Checkpoints && c.Version < NativeVersion:
		return fmt.Errorf("machine version %d can't run on KVM: use version %d or later", c.Version, NativeVersion)
	case !c.CPU.Exists():
	case c.Arch != core.AMD64 || !c.Checkpoints:
		return fmt.Errorf("KVM runs only amd64 guests, and this guest is for %v: use --engine jit", c.Arch)
	case c.Harts > MaxNativeCPUs:
		return fmt.Errorf("%d vCPUs: a VM on KVM has at most %d", c.Harts, MaxNativeCPUs)
	}
	return nil
}
