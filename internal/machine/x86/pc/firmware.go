// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"encoding/binary"

	"tandem/internal/machine/core"
	"tandem/internal/machine/x86/acpi"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/fwcfg"
	"tandem/internal/machine/x86/pc/layout"
	"tandem/internal/machine/x86/smbios"
	"tandem/internal/machine/x86/vga"
)

// addressMap returns how much RAM lies below 4 GiB at most, and where PCI's configuration space and BARs are.
// Each firmware has its own idea of them.
func addressMap(mode core.BootMode) (low, ecam uint64, window acpi.Range) {
	switch mode {
	case core.BootUEFI:
		return 2 << 30, acpi.ECAMBase, acpi.Range{Base: 2 << 30, Size: acpi.ECAMBase - 2<<30}
	case core.BootBIOS:
		return 2 << 30, 0xb000_0000, acpi.Range{Base: acpi.WindowBase, Size: apic.IOBase - acpi.WindowBase}
	}
	return lowRAM, acpi.ECAMBase, acpi.Range{Base: acpi.WindowBase, Size: acpi.WindowSize}
}

// addFirmware adds what only machines with firmware have.
func (b *Board) addFirmware() {
	size := uint64(len(b.cfg.Boot.Segments[layout.FirmwareCode].Data))
	b.ram.SetAside(layout.MaxFirmware - size) // main memory ends at a round address
	b.rom = b.ram.SetAside(size)
	b.rom.Map(highRAM - size)
	b.video = b.ram.SetAside(vga.MemorySize)
	b.addScreen()
	b.addFlash()
	config := fwcfg.New(b.cfg.Processors, b.firmwareFiles)
	b.keep(config)
	b.mapPorts("fw_cfg", fwcfg.Port, fwcfg.Ports, config)
}

// moveVideo maps the video memory at a physical address, or nowhere if that is 0. It takes effect after the
// current instruction, because the TLBs must be flushed.
func (b *Board) moveVideo(pa uint64) {
	if pa != b.videoAt {
		b.videoAt, *b.m.Break = pa, true
	}
}

// AfterTurn implements core.Board.
func (b *Board) AfterTurn() {
	if b.video != nil && b.video.Map(b.videoAt) {
		b.Flush()
	}
}

// startFirmware loads the firmware and starts the first processor at the reset vector.
func (b *Board) startFirmware() {
	code := b.cfg.Boot.Segments[layout.FirmwareCode].Data
	b.rom.Write(0, code)
	if b.cfg.Boot.Mode == core.BootBIOS {
		b.ram.Write(layout.HighMemory-uint64(len(code)), code)
	}
	b.System.CPUs[0].StartFirmware()
}

// firmwareFiles describes the machine to its firmware.
func (b *Board) firmwareFiles() []fwcfg.File {
	if b.files != nil {
		return b.files
	}
	entry, structures := smbios.Build(b.identity(), 0)
	b.files = append(acpi.Describe(b.tables).Files(),
		fwcfg.File{Name: "etc/e820", Data: b.firmwareMemory()},
		fwcfg.File{Name: "etc/smbios/smbios-anchor", Data: entry},
		fwcfg.File{Name: "etc/smbios/smbios-tables", Data: structures},
		fwcfg.File{Name: "etc/system-states", Data: []byte{0x80, 0, 0, 0, 0, 0x80}}, // only S0 and S5
	)
	if order := b.bootOrder(); order != "" {
		b.files = append(b.files, fwcfg.File{Name: "bootorder", Data: []byte(order + "\x00")})
	}
	if b.cfg.Boot.Mode == core.BootBIOS {
		b.files = append(b.files, fwcfg.File{Name: "etc/sercon-port", Data: binary.LittleEndian.AppendUint16(nil, acpi.UARTPort)})
		if video := b.cfg.Boot.Segments[layout.FirmwareData].Data; len(video) > 0 {
			b.files = append(b.files, fwcfg.File{Name: "pci1234,1111.rom", Data: video})
		}
	}
	return b.files
}

func (b *Board) identity() smbios.Machine {
	return smbios.Machine{UUID: b.cfg.UUID, Serial: b.cfg.Serial, Processors: b.cfg.Processors, Memory: b.ram.Size(), OwnBIOS: b.rom != nil}
}

// firmwareMemory lists the RAM. Firmware finds the holes by itself.
func (b *Board) firmwareMemory() []byte {
	low, _, _ := addressMap(b.cfg.Boot.Mode)
	list := memory{0, min(b.ram.Main(), low), usable}.append(nil)
	if b.ram.Main() > low {
		list = memory{highRAM, b.ram.Main() - low, usable}.append(list)
	}
	return list
}

// bootOrder lists the devices to boot from, as Open Firmware paths.
func (b *Board) bootOrder() (lines string) {
	for _, slot := range b.cfg.BootOrder {
		if path := b.bootPaths[core.PlaceOf(slot)]; path != "" {
			lines += "/pci@i0cf8/" + path + "\n"
		}
	}
	return lines[:max(len(lines)-1, 0)]
}
