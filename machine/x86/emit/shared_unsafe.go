// SPDX-License-Identifier: Apache-2.0

package emit

import (
	"unsafe"

	"tandem/machine/event"
	"tandem/machine/x86/x87"
)

// Shared is the state of a vCPU that Go and the code of both translators exchange.
type Shared struct {
	// Pending is not 0 if an interrupt may be due as soon as RFLAGS.IF is set. Translated code then
	// leaves setting IF to the interpreter.
	Pending uint64

	// The time-stamp counter is TSC.At(End - the steps left).
	End uint64
	TSC Counter

	// The x87 control word.
	Control uint64

	// X87Loaded is 1 while translated code owns the guest's x87 state. The state is in the host's FPU
	// while that code runs, and in X87 between an exit and the next entry.
	X87Loaded uint64
	X87       x87.Image
}

// Counter is a linear function of the step: (Base + steps * Rate >> event.RateShift) * Scale.
type Counter struct{ Base, Rate, Scale uint64 }

// At returns the counter's value after a number of steps.
func (c *Counter) At(steps event.Step) uint64 {
	return (c.Base + uint64(event.Passed(steps, c.Rate))) * c.Scale
}

// The offsets of Shared's fields. Sound: the compiler computes them.
const (
	PendingAt   = int32(unsafe.Offsetof(Shared{}.Pending))
	EndAt       = int32(unsafe.Offsetof(Shared{}.End))
	ControlAt   = int32(unsafe.Offsetof(Shared{}.Control))
	X87LoadedAt = int32(unsafe.Offsetof(Shared{}.X87Loaded))

	baseAt  = int32(unsafe.Offsetof(Shared{}.TSC) + unsafe.Offsetof(Counter{}.Base))
	rateAt  = int32(unsafe.Offsetof(Shared{}.TSC) + unsafe.Offsetof(Counter{}.Rate))
	scaleAt = int32(unsafe.Offsetof(Shared{}.TSC) + unsafe.Offsetof(Counter{}.Scale))
	x87At   = int32(unsafe.Offsetof(Shared{}.X87))
)
