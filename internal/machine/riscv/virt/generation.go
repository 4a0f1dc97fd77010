// SPDX-License-Identifier: Apache-2.0

package virt

import (
	"tandem/internal/machine/bus"
	"tandem/internal/machine/vmgenid"
)

// AddGenerationID adds the VM generation ID, which the device tree describes.
func (b *Board) AddGenerationID(id vmgenid.ID) *vmgenid.Device {
	d := vmgenid.New(b.plic.Source(generationIRQ), id)
	b.bus.Add(bus.Region{Name: "vmgenid", Base: generationBase, Size: vmgenid.Size, Device: d})
	b.generation = true
	return d
}
