// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/testdev"
	"tandem/internal/machine/virtio"
	"tandem/internal/machine/x86/acpi"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/cmos"
	"tandem/internal/machine/x86/hpet"
	"tandem/internal/machine/x86/pci"
	"tandem/internal/machine/x86/pic"
	"tandem/internal/machine/x86/pit"
	"tandem/internal/machine/x86/pm"
)

const (
	timerLine = 0
	clockLine = 8

	lpcDevice = 0x1f // on the PCI bus
	fastPort  = 0x92 // the fast reset and the A20 gate
)

// addChipset adds the parts of Intel's Q35 chipset that firmware and operating systems rely on.
//
// A further device is connected with mapPorts, mapISA, mapMemory or pci.Add, gets its interrupt from
// wires.line or pciPin, and is passed to keep unless it is on PCI. If it acts at a guest time, it joins
// b.alarms and its registers are wrapped in timed. If no bus can enumerate it, it is passed to describe.
func (b *Board) addChipset() {
	b.io = apic.NewIO(b.apic)
	b.wires = &wires{pic: pic.New(acpi.LevelLines), io: b.io}
	b.apic.Connect(b.wires.pic)
	b.keep(b.wires.pic, b.io)
	b.addPCI()
	b.mapMemory("ioapic", apic.IOBase, apic.IOSize, timed{b, b.io})
	for _, port := range []uint64{pic.FirstPort, pic.SecondPort, pic.TriggerPort} {
		b.mapISA("pic", port, 2, b.wires.pic)
	}
	b.pm = pm.New(b.m.Now, b.wires.line(acpi.SCILine), func() { b.m.End(0) })
	b.keep(b.pm)
	b.mapPorts("pm", pm.Port, pm.Ports, b.pm)
	b.addTimers()
	b.mapISA("reset", fastPort, 1, fastReset(b.m.Reset))
	b.memory.Add(bus.Region{Name: "test", Base: acpi.TestBase, Size: testdev.Size, Device: testdev.New(b.m.End, b.m.Reset)})
	b.describe(acpi.Device{Name: "COM1", ID: "PNP0501", Ports: []acpi.Range{{Base: acpi.UARTPort, Size: acpi.UARTPorts}}, Line: acpi.UARTPin})
	if b.cfg.Boot.Mode.PCFirmware() {
		b.addFirmware()
	}
}

// describe lists a device in the ACPI tables.
func (b *Board) describe(d acpi.Device) { b.tables.Devices = append(b.tables.Devices, d) }

func (b *Board) addPCI() {
	// Firmware programs the registers above the header, and reads some back. They have no effect.
	b.pci.Add(0, pci.NewFunction(pci.Config{
		Vendor: 0x8086, Device: 0x29c0, Class: 0x06_00_00, SubVendor: virtio.PCIVendor, Subsystem: virtio.PCISubsystem,
		Scratch: [][2]int{{0x60, 0x68}, {0x90, 0x97}},
	}))
	b.pci.Add(lpcDevice, pci.NewFunction(pci.Config{
		Vendor: 0x8086, Device: 0x2918, Revision: 2, Class: 0x06_01_00, SubVendor: virtio.PCIVendor, Subsystem: virtio.PCISubsystem,
		Scratch: [][2]int{{0x40, 0x48}, {0x60, 0x6c}},
	}))
	access := &pci.ConfigAccess{ECAM: pci.ECAM{Bus: b.pci}}
	b.keep(b.pci, access)
	b.mapMemory("pci", b.tables.Window.Base, b.tables.Window.Size, pci.Window{Bus: b.pci})
	b.mapMemory("ecam", b.tables.ECAM, acpi.ECAMSize, access.ECAM)
	b.mapPorts("pci", pci.PortWindowBase, pci.PortWindowSize, pci.PortWindow{Bus: b.pci})
	b.mapPorts("pci configuration", pci.ConfigPort, pci.ConfigPorts, configPorts{access, b.m.Reset})
}

// pciPin connects the interrupt pin of a PCI device.
func (b *Board) pciPin(device int) pci.Pin {
	return pci.Pin{Line: b.wires.line(acpi.PCILine(device)), IRQ: uint8(acpi.PCILine(device))}
}

func (b *Board) addTimers() {
	var routes [hpet.Timers]hpet.Wires
	routes[0].Legacy, routes[1].Legacy = b.wires.line(timerLine), b.wires.line(clockLine)
	for i := range routes {
		for pin := range routes[i].Pins {
			routes[i].Pins[pin] = b.wires.line(hpet.FirstPin + pin)
		}
	}
	events := hpet.New(b.m.Now, routes)
	interval := pit.New(b.m.Now, replaceable{b.wires.line(timerLine), events.Replacing})
	clock := cmos.New(b.m.Now, replaceable{b.wires.line(clockLine), events.Replacing}, b.pm.ClockAlarm, uint64(max(0, int64(b.cfg.Wall)+int64(b.cfg.ClockOffset)*1e9)))
	b.keep(events, interval, clock)
	b.cmos = clock
	b.alarms = append(b.alarms, events, clock, whileHeard{interval, func() bool { return !events.Replacing() && b.wires.heard(timerLine) }})
	b.mapMemory("hpet", hpet.Base, hpet.Size, timed{b, events})
	b.mapISA("pit", pit.Port, pit.Ports, interval)
	b.mapISA("pit gate", pit.GatePort, 1, interval)
	b.mapISA("cmos", cmos.Port, cmos.Ports, clock)
	b.describe(acpi.Device{Name: "RTC0", ID: "PNP0B00", Ports: []acpi.Range{{Base: cmos.Port, Size: cmos.Ports}}, Line: clockLine})
}

// Wall is the date that a booting guest would find, as Unix time in nanoseconds. It includes a correction that the
// guest has made to the CMOS clock, but not a change so large that it may be a time zone.
func (b *Board) Wall() uint64 {
	const largestCorrection = 10 * 60 * 1e9
	wall := b.cfg.Wall + uint64(b.m.Now())*(1e9/event.TicksPerSecond)
	if b.cmos != nil {
		if set := b.cmos.Wall() - uint64(int64(b.cfg.ClockOffset)*1e9); set-wall < largestCorrection {
			return set
		}
	}
	return wall
}

// PressButton presses the ACPI power button, if the board has one.
func (b *Board) PressButton() {
	if b.pm != nil {
		b.pm.Press()
	}
}

// ButtonDriver is machine.Machine.ButtonDriver for both power buttons, given the number of the virtio button's
// driver. A guest finds the two at different times, so the result changes only with the next boot.
func (b *Board) ButtonDriver(virtio uint64) uint64 {
	if b.pm == nil || virtio == 0 && !b.pm.Listening() {
		return virtio
	}
	return b.boots
}

// configPorts is the ports of PCI's configuration space, among which lies the reset register.
type configPorts struct {
	pci.Registers
	reset func()
}

func (p configPorts) Load(off uint64, size int) (uint64, bool) {
	if off == acpi.ResetPort-pci.ConfigPort && size == 1 {
		return 0, true
	}
	return p.Registers.Load(off, size)
}

func (p configPorts) Store(off uint64, size int, v uint64) bool {
	const resetCPU = 4
	if off == acpi.ResetPort-pci.ConfigPort && size == 1 && v&resetCPU != 0 {
		p.reset()
	}
	return p.Registers.Store(off, size, v)
}

// fastReset is system control port A. The A20 gate is always open.
type fastReset func()

func (fastReset) In(uint16) uint8 { return 2 }

func (reset fastReset) Out(_ uint16, v uint8) {
	if v&1 != 0 {
		reset()
	}
}
