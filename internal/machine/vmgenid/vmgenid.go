// SPDX-License-Identifier: Apache-2.0

// Package vmgenid is the VM generation ID: 16 bytes that change whenever a saved state of the machine continues. The guest then
// reseeds its random number generator, so that two runs from one snapshot share no keys or nonces.
//
// Source: Microsoft, "Virtual Machine Generation ID".
package vmgenid

import (
	"encoding/binary"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/state"
)

// ID is a generation ID.
type ID [16]byte

// Size is that of the device's registers, which are just the ID.
const Size = 16

// Device shows the ID to the guest.
type Device struct {
	line bus.Line
	id   ID
}

// New returns the device. Its line is high from a change until the guest reads the ID.
func New(line bus.Line, id ID) *Device { return &Device{line, id} }

// ID returns the present one.
func (d *Device) ID() ID { return d.id }

// Change begins a new generation.
func (d *Device) Change(id ID) {
	d.id = id
	d.line.Set(true)
}

// Load reads the ID.
func (d *Device) Load(off uint64, size int) (uint64, bool) {
	var word [8]byte
	copy(word[:size], d.id[min(off, Size):])
	d.line.Set(false)
	return binary.LittleEndian.Uint64(word[:]), true
}

// Store does nothing.
func (d *Device) Store(uint64, int, uint64) bool { return true }

// Reset keeps the ID, because a reboot repeats nothing.
func (d *Device) Reset() { d.line.Set(false) }

// State saves, loads or hashes the device.
func (d *Device) State(s *state.Coder) {
	for i := range d.id {
		state.U8(s, &d.id[i])
	}
}
