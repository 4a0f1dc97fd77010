// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"tandem/machine/bus"
	"tandem/machine/cdrom"
	"tandem/machine/core"
	"tandem/machine/virtio"
	"tandem/machine/x86/pci"
)

// PlugCDROM puts the AHCI controller of the CD-ROM drive at 00:1f.2, where a Q35 has it. The drive
// counts as the device at a place, and newDrive makes it once its interrupt line exists.
func (b *Board) PlugCDROM(p core.Place, newDrive func(bus.Line) *cdrom.Device) *cdrom.Device {
	const function = 2
	line := &functionLine{}
	d := newDrive(line)
	line.Function = pci.NewFunction(pci.Config{
		Vendor: cdrom.PCIVendor, Device: cdrom.PCIDevice, Revision: 2, Class: cdrom.PCIClass,
		SubVendor: virtio.PCIVendor, Subsystem: virtio.PCISubsystem,
		BARs: []pci.BAR{cdrom.BAR: {Size: cdrom.Size, Registers: d}}, Pin: b.pciPin(lpcDevice), Behind: d,
	})
	b.pci.AddFunction(lpcDevice, function, line.Function)
	b.bootPaths[p] = "pci8086,2922@1f,2/drive@0/disk@0"
	return d
}

// functionLine is the interrupt pin of a function that is made after its device.
type functionLine struct{ *pci.Function }
