// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"slices"

	"tandem/internal/machine/core"
	"tandem/internal/machine/vmgenid"
)

// GenerationVersion is the first version whose machines have a VM generation ID.
const GenerationVersion = 16

// addGenerationID gives the board that device, if the machine's version has it. Until SetGeneration, the ID is
// the same at each start: some guests take a change for a restore from a backup.
func (m *Machine) addGenerationID() {
	var first vmgenid.ID
	if m.cfg.Arch == core.AMD64 { // only a PC's saved description has the UUID
		first = m.cfg.UUID
	}
	if b, ok := m.board.(interface {
		AddGenerationID(vmgenid.ID) *vmgenid.Device
	}); ok && !m.quirk.noGenerationID {
		m.generation = b.AddGenerationID(first)
	}
}

// BeginGeneration tells the guest of a restored machine that its state may have continued before. id must be random.
// No entry says so: call it before the machine has a log.
func (m *Machine) BeginGeneration(id [16]byte) {
	if m.generation != nil {
		m.generation.Change(id)
	}
}

// SetGeneration is BeginGeneration for a machine that has not run yet, and so needs no notice.
func (m *Machine) SetGeneration(id [16]byte) {
	if m.generation != nil {
		m.generation.Change(id)
		m.generation.Reset()
	}
}

// randomKey is the secret behind the processors' random instructions. The seed is new at each start, and the generation at each resume.
func (m *Machine) randomKey() []byte {
	id := m.Generation()
	return slices.Concat([]byte("RDRAND"), m.cfg.Seed, id[:])
}

// Generation returns the VM generation ID, which is zero in a version without one.
func (m *Machine) Generation() (id [16]byte) {
	if m.generation != nil {
		id = m.generation.ID()
	}
	return id
}
