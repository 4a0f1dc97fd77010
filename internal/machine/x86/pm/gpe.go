// SPDX-License-Identifier: Apache-2.0

package pm

import (
	"tandem/internal/machine/bus"
	"tandem/internal/machine/state"
)

// The ports of the general-purpose events: their status, and which are enabled (§4.8.5.1).
const GPEPort, GPEPorts = 0x620, 2

// GPE is a block of eight general-purpose events, of which only the first is connected.
type GPE struct {
	sci            bus.Line
	status, enable uint8
}

// NewGPE returns the block, which interrupts on sci.
func NewGPE(sci bus.Line) *GPE { return &GPE{sci: sci} }

// Set is the input of event 0. Only the guest clears its status.
func (g *GPE) Set(high bool) {
	if high {
		g.status |= 1
		g.interrupt()
	}
}

func (g *GPE) interrupt() { g.sci.Set(g.status&g.enable != 0) }

// Load reads a register. ACPI allows only single bytes.
func (g *GPE) Load(off uint64, _ int) (uint64, bool) {
	if off == 0 {
		return uint64(g.status), true
	}
	return uint64(g.enable), true
}

// Store writes a register.
func (g *GPE) Store(off uint64, _ int, v uint64) bool {
	if off == 0 {
		g.status &^= uint8(v)
	} else {
		g.enable = uint8(v)
	}
	g.interrupt()
	return true
}

// Reset returns to power-on.
func (g *GPE) Reset() {
	g.status, g.enable = 0, 0
	g.interrupt()
}

// State saves, loads or hashes the block.
func (g *GPE) State(s *state.Coder) {
	state.U8(s, &g.status)
	state.U8(s, &g.enable)
}
