// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"tandem/internal/machine/vmgenid"
	"tandem/internal/machine/x86/acpi"
	"tandem/internal/machine/x86/pm"
)

// AddGenerationID adds the VM generation ID, and the ACPI event that tells of its change.
func (b *Board) AddGenerationID(id vmgenid.ID) *vmgenid.Device {
	events := pm.NewGPE(b.wires.line(acpi.SCILine))
	d := vmgenid.New(events, id)
	b.keep(events, d)
	b.mapPorts("gpe", pm.GPEPort, pm.GPEPorts, events)
	b.mapMemory("vmgenid", acpi.GenerationBase, vmgenid.Size, d)
	b.tables.Generation = true
	return d
}
