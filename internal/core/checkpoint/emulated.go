// SPDX-License-Identifier: Apache-2.0

package checkpoint

import (
	"tandem/internal/core/ft"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// Emulated is Hardware for a machine whose processors are emulated. It lets the simulator and the benchmarks use
// checkpoints without KVM. The guest executes at the end of each turn, and a little more when it is paused or
// the devices are unlocked, so its outputs come at the same awkward moments as they do from real threads.
type Emulated struct {
	m       *machine.Machine
	steps   event.Step
	running bool
	flushAt event.Ticks
	scratch []byte
}

// Emulate returns the Hardware of a machine that is to execute so many steps in a turn.
func Emulate(m *machine.Machine, steps event.Step) *Emulated { return &Emulated{m: m, steps: steps} }

// flushEvery is how often Tick emits an unfinished line of the console, as it does on KVM.
const flushEvery = event.TicksPerSecond / 200

// Tick implements Hardware. In between, the guest's clock runs slower than any host executes it.
func (e *Emulated) Tick(now event.Ticks) error {
	const rate, window = 1 << event.RateShift / 1000, 1 << 40
	if now >= e.flushAt {
		e.m.FlushConsole()
		e.flushAt = now + flushEvery
	}
	if _, ended := e.m.Exited(); ended || now <= e.m.Time() {
		return nil
	}
	return e.m.Apply(event.Clock{Base: now, Rate: rate, Limit: e.m.Step() + window})
}

// Run implements Hardware.
func (e *Emulated) Run() (busy bool, err error) {
	e.running = true
	stop := e.m.RunNear(e.m.Step() + e.steps)
	return stop != event.StopIdle && stop != event.StopExit, nil
}

// Pause implements Hardware.
func (e *Emulated) Pause() error {
	e.runBriefly()
	e.running = false
	return nil
}

func (e *Emulated) runBriefly() {
	const steps = 64
	if e.running {
		e.m.Run(e.m.Step() + steps)
	}
}

// Resume implements Hardware.
func (e *Emulated) Resume() { e.running = true }

// Stalled implements Hardware.
func (e *Emulated) Stalled() bool { return false }

// Unlocked implements Hardware.
func (e *Emulated) Unlocked(work func()) {
	e.runBriefly()
	work()
}

// TakeWaited implements Hardware.
func (e *Emulated) TakeWaited() ft.Time { return 0 }

// Track implements Hardware. The emulator always notes its stores.
func (e *Emulated) Track(bool) {}

// Tracks implements Hardware.
func (e *Emulated) Tracks() bool { return true }

// AwaitTracking implements Hardware.
func (e *Emulated) AwaitTracking() error { return nil }

// Scratch implements Hardware.
func (e *Emulated) Scratch() []byte {
	if e.scratch == nil {
		e.scratch = make([]byte, ScratchBytes(e.m.RAM()))
	}
	return e.scratch
}

// CPUTime implements Hardware. The guest executes in the loop.
func (e *Emulated) CPUTime() ft.Time { return 0 }

// Share implements Hardware.
func (e *Emulated) Share(parts int, work func(part int)) {
	for i := range parts {
		work(i)
	}
}
