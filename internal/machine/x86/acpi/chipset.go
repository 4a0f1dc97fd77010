// SPDX-License-Identifier: Apache-2.0

package acpi

import (
	"encoding/binary"

	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/cmos"
	"tandem/internal/machine/x86/hpet"
	"tandem/internal/machine/x86/pci"
	"tandem/internal/machine/x86/pm"
)

// Interrupt lines and ports of the board with a chipset.
const (
	TimerPin = 2 // the input of the I/O APIC for ISA line 0
	SCILine  = 9

	ResetPort = 0xcf9
	HardReset = 6 // what a system writes there
)

// PCILine is the ISA line that a PCI device's interrupt pin is wired to. OVMF and SeaBIOS assume these lines.
func PCILine(device int) int {
	if device > 24 {
		return 10
	}
	return 10 + device>>1&1
}

// LevelLines has a bit for each ISA line that is level-triggered.
const LevelLines = 1<<SCILine | 1<<10 | 1<<11

// Machine is what the tables of a board with a chipset describe.
type Machine struct {
	Processors int
	ECAM       uint64 // the address of PCI configuration space
	Window     Range  // for the memory BARs of PCI devices
	VGA, PS2   bool
	Generation bool // it has a VM generation ID
	Devices    []Device
}

// Range is a range of ports or addresses.
type Range struct{ Base, Size uint64 }

// Device is a device that no bus can enumerate.
type Device struct {
	Name   string // four characters
	ID     string // such as PNP0501 or QEMU0001
	Ports  []Range
	Memory []Range
	Line   int // its ISA interrupt, or 0 for none
}

// Describe returns the tables of a board with a chipset.
func Describe(m Machine) *Set {
	s := &Set{}
	facs := s.append(facs())
	dsdt := s.add("DSDT", 2, m.dsdt())
	fadt := s.add("FACP", 3, m.fadt())
	s.link(fadt+36, facs)
	s.link(fadt+40, dsdt)
	s.link(fadt+140, dsdt)
	s.addRoot(fadt, s.add("WDAT", 1, wdat()), s.add("APIC", 3, m.madt()), s.add("HPET", 1, hpetTable()), s.add("MCFG", 1, mcfg(m.ECAM)))
	return s
}

// facs holds the global lock (§5.2.10).
func facs() []byte {
	b := make([]byte, 64)
	copy(b, "FACS")
	b[4] = uint8(len(b))
	return b
}

// fadt says where the fixed hardware is (§5.2.9).
func (m Machine) fadt() []byte {
	const (
		legacyDevices, keyboard, noVGA = 1 << 0, 1 << 1, 1 << 2

		wbinvd, halts, noSleepButton, resetRegister = 1 << 0, 1 << 2, 1 << 5, 1 << 10
	)
	table := make([]byte, 244) // with a header, as offsets count
	le := binary.LittleEndian
	le.PutUint16(table[46:], SCILine)
	for _, block := range []struct{ port, size, short, length, long int }{
		{pm.Events, 4, 56, 88, 148}, {pm.Control, 2, 64, 89, 172}, {pm.Timer, 4, 76, 91, 208},
	} {
		le.PutUint32(table[block.short:], uint32(pm.Port+block.port))
		table[block.length] = uint8(block.size)
		copy(table[block.long:], le.AppendUint64([]byte{1, uint8(8 * block.size), 0, 0}, uint64(pm.Port+block.port)))
	}
	if m.Generation {
		le.PutUint32(table[80:], pm.GPEPort)
		table[92] = pm.GPEPorts
		copy(table[220:], le.AppendUint64([]byte{1, 8 * pm.GPEPorts, 0, 1}, pm.GPEPort))
	}
	le.PutUint32(table[96:], 0x0fff_0fff) // latencies that say: no C2 and no C3
	table[108], table[109] = cmos.Century, legacyDevices
	if m.PS2 {
		table[109] |= keyboard
	}
	if !m.VGA {
		table[109] |= noVGA
	}
	le.PutUint32(table[112:], wbinvd|halts|noSleepButton|resetRegister)
	copy(table[116:], port(ResetPort))
	table[128] = HardReset
	return table[headerSize:]
}

// madt adds the 8259s and the ISA lines that differ from the default (§5.2.12).
func (m Machine) madt() []byte {
	const levelLow = 0x0f
	b := madt(m.Processors)
	b[4] = 1
	b = append(b, 2, 10, 0, 0, TimerPin, 0, 0, 0, 0, 0)
	for line := range uint8(16) {
		if LevelLines>>line&1 != 0 {
			b = append(b, 2, 10, 0, line, line, 0, 0, 0, levelLow, 0)
		}
	}
	return append(b, 4, 6, 0xff, 0, 0, 1) // NMIs arrive at LINT1 of all processors
}

func hpetTable() []byte {
	b := binary.LittleEndian.AppendUint32(nil, hpet.ID)
	b = binary.LittleEndian.AppendUint64(append(b, 0, 0, 0, 0), hpet.Base)
	return append(b, 0, 0, 0, 0)
}

func (m Machine) dsdt() []byte {
	windows := join(busNumbers(0, 0), ports(pci.ConfigPort, pci.ConfigPorts),
		portWindow(0, pci.ConfigPort-1), portWindow(pci.ConfigPort+pci.ConfigPorts, 0xffff),
		memoryWindow(0xa_0000, 0x2_0000), memoryWindow(uint32(m.Window.Base), uint32(m.Window.Size)))
	var routes, devices, processors [][]byte
	for i := range pci.Devices {
		routes = append(routes, list(integer(uint64(i)<<16|0xffff), integer(0), integer(0), integer(uint64(PCILine(i)))))
	}
	for _, d := range m.Devices {
		devices = append(devices, d.aml())
	}
	for i := range uint64(m.Processors) {
		const hex = "0123456789ABCDEF"
		processors = append(processors, device(string([]byte{'C', '0', hex[i>>4], hex[i&15]}), name("_HID", hardwareID("ACPI0007")), name("_UID", integer(i))))
	}
	return join(
		name("_S5_", values(pm.SoftOff, pm.SoftOff, 0, 0)),
		scope("_SB_",
			device("PCI0",
				name("_HID", eisaID("PNP0A08")), name("_CID", eisaID("PNP0A03")), name("_UID", integer(0)),
				name("_CRS", resources(windows)), name("_PRT", list(routes...)),
				device("LPC0", name("_ADR", integer(0x1f<<16)), join(devices...), pvpanic()),
			),
			Device{Name: "MBRD", ID: "PNP0C02", Memory: []Range{{m.ECAM, ECAMSize}, {apic.Base, apic.Size}}}.aml(),
			Device{Name: "HPET", ID: "PNP0103", Memory: []Range{{hpet.Base, hpet.Size}}}.aml(),
			join(processors...),
		),
		m.generation(),
	)
}

func (d Device) aml() []byte {
	var used []byte
	for _, r := range d.Ports {
		used = append(used, ports(uint16(r.Base), uint8(r.Size))...)
	}
	for _, r := range d.Memory {
		used = append(used, fixedMemory(uint32(r.Base), uint32(r.Size))...)
	}
	if d.Line != 0 {
		used = append(used, isaInterrupt(d.Line)...)
	}
	return device(d.Name, name("_HID", hardwareID(d.ID)), name("_CRS", resources(used)))
}
