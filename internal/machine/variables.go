// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"tandem/internal/machine/x86/flash"
	"tandem/internal/machine/x86/pc"
)

// Variables returns the flash with the UEFI variables that the machine is made with, or nil if it has no flash.
func (c *Config) Variables() []byte { return pc.Variables(&c.Boot) }

// SetVariables replaces that flash. It does nothing for a machine without one.
func (c *Config) SetVariables(content []byte) { pc.SetVariables(&c.Boot, content) }

// Variables returns a copy of the flash with the UEFI variables as it is now, or nil if the machine has none.
func (m *Machine) Variables() []byte {
	if f := m.flash(); f != nil {
		return f.Content()
	}
	return nil
}

// VariablesDigest returns a number that changes when Variables does. It is cheap enough to poll.
func (m *Machine) VariablesDigest() (digest uint64, hasFlash bool) {
	if f := m.flash(); f != nil {
		return f.Digest(), true
	}
	return 0, false
}

func (m *Machine) flash() *flash.Device {
	if b, ok := m.board.(*pc.Board); ok {
		return b.Flash()
	}
	return nil
}
