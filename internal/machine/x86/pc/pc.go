// SPDX-License-Identifier: Apache-2.0

// Package pc is the board of x86-64 guests: a PC with the parts of a Q35 chipset that firmware and
// operating systems need.
//
//	processors ── ports, memory ──► serial port, timers, power, PCI ──► virtio devices
//	  ▲                                    │ lines                        │ MSI-X
//	  └── local APICs ◄── 8259s, I/O APIC ◄┘                              │
//	           ▲──────────────────────────────────────────────────────────┘
//
// The board starts either firmware (firmware.go) or a Linux kernel, as a boot loader would (start.go).
// Machine versions before 13 have a minimal board without a chipset (minimal.go).
//
// # Why does a single vCPU get longer turns?
//
// A turn ends at an exact step, which the interpreter must walk to, so short turns are slow. Several vCPUs still need
// them, because one may be waiting for another. x86 guests pay more for each switch and signal waiting with PAUSE or
// HLT, so their turns are longer.
//
// # Why does the x86 board pass for a Q35, and why is its address map fixed?
//
// Debian builds OVMF and SeaBIOS only for QEMU's PC chipsets, and unmodified packages get Debian's security fixes. Both
// firmwares program the chipset's base addresses and interrupt routing, but always with the same values. So the board
// is wired that way from the start, and the registers only store what is written.
//
// # Why are firmware and video memory taken from the guest's RAM?
//
// Hashing, cloning, snapshots and the host's MMU all work on one array of pages. Memory outside that array would need
// its own code in each of them. The price is 20 MiB less for the guest, and firmware that the guest can overwrite until
// the next reset.
//
// # Why does tandem decompress the x86 kernel, and put code at the reset vector?
//
// Self-decompression takes a sixth of Debian's boot time. The compressed kernel is what is kept for a reset, or every
// snapshot and clone would be 45 MB larger. A guest can see who decompressed its kernel, so the formats that the board
// accepts belong to the machine version, although package unpack knows more.
//
// Without EFI, Linux may reboot by jumping to the reset vector in real mode. A directly booted kernel has no firmware
// there, so a few instructions there trigger the reset.
package pc

import (
	"slices"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/state"
	"tandem/internal/machine/x86/acpi"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/cmos"
	"tandem/internal/machine/x86/cpu"
	"tandem/internal/machine/x86/flash"
	"tandem/internal/machine/x86/fwcfg"
	"tandem/internal/machine/x86/pc/layout"
	"tandem/internal/machine/x86/pci"
	"tandem/internal/machine/x86/pm"
)

// RAM lies at 0, and what lowRAM can't hold from highRAM on: devices are between them.
const (
	lowRAM  = 3 << 30
	highRAM = 4 << 30
)

// Config is what differs from board to board.
type Config struct {
	Processors int
	Wall       uint64  // Unix time in nanoseconds at guest tick 0
	Seed       []byte  // for the kernel's random numbers
	Append     *string // kernel command line
	Boot       *core.Boot
	Quirks     Quirks
	RandomKey  func() []byte // see cpu.Config
	AVX512     bool          // the processors have it, and so must the host
	Native     bool          // the processors are the host's: see Native
	IgnoreMSRs bool          // see cpu.Config

	PackedKernel bool // the kernel unpacks itself, as in older machines
	Minimal      bool // there is no chipset, as in older machines

	Express bool // the virtio devices are PCI Express functions, as in newer machines

	ClockOffset int32  // seconds by which the CMOS clock is ahead of UTC
	Serial      string // the serial number in SMBIOS, or empty
	UUID        [16]byte
	BootOrder   []event.DeviceID // slots
}

// ComputeSize is how much memory for code System.Compute takes.
const ComputeSize = cpu.ComputeSize

// Quirks are what older machines do in their own way.
type Quirks = cpu.Quirks

// Board is one such computer.
type Board struct {
	*cpu.System
	cfg  Config
	m    core.Machine
	cpus []core.CPU

	ram    *mem.RAM
	memory bus.Bus
	ports  bus.Bus
	apic   *apic.System
	io     *apic.IOAPIC
	pci    *pci.Bus

	native *Native // nil if the processors are emulated

	// Only on a board with a chipset.
	wires  *wires
	pm     *pm.Device
	cmos   *cmos.Clock
	parts  []pci.Device // see keep
	alarms []alarm
	tables acpi.Machine
	boots  uint64 // how often the board was powered on or reset

	// Only on a board with firmware.
	rom, video *mem.Window
	flash      *flash.Device // nil without UEFI
	videoAt    uint64        // see moveVideo
	display    *display
	bootPaths  map[core.Place]string
	hasCDROM   bool
	files      []fwcfg.File // derived
}

// New builds the board around ram.
func New(cfg Config, m core.Machine, ram []byte) *Board {
	if m.TripleFault == nil {
		m.TripleFault = m.Reset
	}
	low, ecam, window := addressMap(cfg.Boot.Mode)
	b := &Board{cfg: cfg, m: m, apic: apic.New(cfg.Processors, m.Now), pci: pci.New(window.Base, window.Size), bootPaths: map[core.Place]string{}}
	b.tables = acpi.Machine{Processors: cfg.Processors, ECAM: ecam, Window: window}
	b.System = cpu.New(cfg.Processors, cpu.Config{
		Bus: &b.memory, Ports: &b.ports, Clock: m.Clock, Break: m.Break, Local: b.apic.Locals,
		Wall: func() uint64 { return cfg.Wall }, Shutdown: m.TripleFault, Quirks: cfg.Quirks, AVX512: cfg.AVX512, IgnoreMSRs: cfg.IgnoreMSRs,
		RandomKey: cfg.RandomKey,
	})
	var watcher mem.Watcher = b.System
	if cfg.Native {
		b.native, watcher = newNative(b), mem.Unwatched{}
	}
	b.ram = mem.NewAt(mem.Layout{Low: low, High: highRAM}, ram, watcher)
	b.SetRAM(b.ram)
	for i, c := range b.System.CPUs {
		b.apic.Locals[i].Attach(c)
		b.cpus = append(b.cpus, c)
	}
	if cfg.Minimal {
		b.addMinimal()
	} else {
		b.addChipset()
	}
	return b
}

// CPUs implements core.Board.
func (b *Board) CPUs() []core.CPU { return b.cpus }

// RAM implements core.Board.
func (b *Board) RAM() *mem.RAM { return b.ram }

// Line implements core.Board. Devices on PCI get theirs when they are plugged in.
func (b *Board) Line(p core.Place) bus.Line {
	switch {
	case p != core.Serial:
		return unconnected{}
	case b.cfg.Minimal:
		return b.io.Pin(acpi.UARTPin)
	}
	return b.wires.line(acpi.UARTPin)
}

type unconnected struct{}

func (unconnected) Set(bool) {}

// Plug implements core.Board. An empty slot is nothing on PCI.
func (b *Board) Plug(p core.Place, name string, d bus.Device) {
	if p == core.Serial {
		b.ports.Add(bus.Region{Name: name, Base: acpi.UARTPort, Size: acpi.UARTPorts, Device: d})
		return
	}
	switch d := d.(type) {
	case virtioDevice:
		b.plugVirtio(p, d)
	case function:
		b.plugFunction(p, d)
	}
}

// PowerOn implements core.Board.
func (b *Board) PowerOn() {
	for _, list := range [][]bus.Region{b.memory.Regions(), b.ports.Regions()} {
		for _, r := range list {
			r.Device.Reset()
		}
	}
	for _, d := range slices.Backward(b.parts) { // the interrupt controllers come last
		d.Reset()
	}
	b.boots++
	b.System.ExpectBoot()
	b.AfterTurn()
	for i, l := range b.apic.Locals {
		l.Reset()
		b.System.CPUs[i].Reset()
	}
	if b.cfg.Boot.Mode.PCFirmware() {
		b.startFirmware()
		b.native.powerOn(0)
		return
	}
	s := b.load()
	b.prepare(s)
	b.native.powerOn(s.entry)
	b.System.CPUs[0].Start64(s.entry, layout.BootParams, pageTables)
}

// State implements core.Board.
func (b *Board) State(c *state.Coder) {
	b.ram.State(c)
	if b.native != nil {
		b.native.state(c)
	} else {
		for i, l := range b.apic.Locals {
			l.State(c)
			b.cpus[i].State(c)
		}
	}
	if !b.cfg.Minimal {
		state.U64(c, &b.boots)
		b.wires.State(c) // first, so that nothing happens when a loaded device drives its line
	}
	for _, d := range b.parts {
		d.State(c)
	}
	for _, list := range [][]bus.Region{b.memory.Regions(), b.ports.Regions()} {
		for _, r := range list {
			r.Device.State(c)
		}
	}
	b.AfterTurn()
}

var _ core.Board = (*Board)(nil)
