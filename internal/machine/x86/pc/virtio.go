// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"fmt"
	"slices"

	"tandem/internal/machine/core"
	"tandem/internal/machine/virtio"
	"tandem/internal/machine/x86/pc/layout"
	"tandem/internal/machine/x86/pci"
)

// virtioDevice is a device that has a virtio.Transport.
type virtioDevice interface {
	OverPCI(send func(vector uint16)) virtio.PCI
}

// Kinds of virtio devices (Virtio 1.2 §5).
const (
	virtioNet     = 1
	virtioDisk    = 2
	virtioConsole = 3
	virtioInput   = 18
)

// plugVirtio puts a virtio device on the PCI bus. On a board with a chipset it also has an interrupt pin,
// and the legacy interface if its kind has one.
func (b *Board) plugVirtio(p core.Place, d virtioDevice) {
	var f *pci.Function
	device, registers := pciDevice(p), d.OverPCI(func(vector uint16) { f.Interrupt(vector) })
	kind := registers.Kind()
	cfg := pci.Config{
		Vendor: virtio.PCIVendor, Device: virtio.PCIDevice + kind, Revision: virtio.PCIRevision,
		SubVendor: virtio.PCIVendor, Subsystem: virtio.PCISubsystem, Class: class(kind),
		Vectors: registers.Vectors(), Send: b.apic.MSI, Behind: registers, Express: b.cfg.Express,
	}
	if !b.cfg.Minimal {
		cfg.Pin = b.pciPin(device)
		if id, ok := registers.TransitionalID(); ok && !b.bootsELF() {
			cfg.Device, cfg.Revision, cfg.Subsystem = id, 0, kind
			legacy := virtio.Legacy{PCI: registers, UsesMSIX: func() bool { return f.UsesMSIX() }}
			cfg.BARs = []pci.BAR{{Size: virtio.LegacySize, Registers: legacy, Ports: true}}
		}
	}
	cfg.Capabilities = registers.Capabilities(uint8(len(cfg.BARs)))
	cfg.BARs = append(cfg.BARs, pci.BAR{Size: virtio.PCISize, Registers: registers})
	f = pci.NewFunction(cfg)
	registers.Connect(f)
	b.pci.Add(device, f)
	switch kind {
	case virtioDisk:
		b.bootPaths[p] = fmt.Sprintf("scsi@%x/disk@0,0", device)
	case virtioNet:
		b.bootPaths[p] = fmt.Sprintf("ethernet@%x/ethernet-phy@0", device)
	}
}

// bootsELF reports whether the kernel came as an ELF file, which has no version of the boot protocol. Such a kernel
// need not be Linux, and may rely on the IDs and BARs that older machine versions have. The legacy interface would
// change both.
func (b *Board) bootsELF() bool {
	return slices.ContainsFunc(b.cfg.Boot.Segments, func(s core.Segment) bool {
		return s.Addr == layout.BootParams && len(s.Data) > paramsVersion+1 && s.Data[paramsVersion+1] == 0
	})
}

// class is the PCI class of a kind of virtio device.
func class(kind uint16) uint32 {
	switch kind {
	case virtioNet:
		return 0x02_00_00
	case virtioDisk:
		return 0x01_80_00
	case virtioConsole:
		return 0x07_80_00
	case virtioInput:
		return 0x09_80_00
	}
	return 0xff_00_00
}
