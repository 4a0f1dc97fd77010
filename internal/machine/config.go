// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/state"
	"tandem/internal/machine/x86/cpumodel"
	"tandem/internal/machine/x86/pc/layout"
)

// Config is all that a machine is built from. Two copies of a VM have equal ones.
type Config struct {
	Version uint32 // of its behaviour, see Version; 0 is the newest
	Arch    core.Arch

	Harts  int    // processors
	RAM    uint64 // bytes
	AVX512 bool   // a PC's processors have it: only some hosts run such machines
	Levels int    // page table levels: 3 is Sv39, 4 Sv48, 5 Sv57; 0 leaves it to the version; a PC has 4
	Wall   uint64 // Unix time in nanoseconds at guest tick 0
	Seed   []byte // for the kernel's random numbers, from the world's entropy
	Append string // kernel command line
	// Console is the number of the first byte that each console prints. A VM that
	// boots again goes on above all that it may have printed: see ConsoleStart.
	Console uint64

	// Balloon is how many bytes of RAM the guest is to do without.
	Balloon uint64
	Devices []Device // by virtio-mmio slot
	Boot    Boot

	// UUID identifies a PC in its SMBIOS tables, and BootOrder lists the slots that its firmware tries
	// first. Machine versions before 13 have neither.
	UUID      [16]byte
	BootOrder []event.DeviceID

	// ClockOffset is how many seconds a PC's CMOS clock is ahead of UTC at power-on, and Serial is its serial number in
	// SMBIOS. Machine versions before 14 have neither.
	ClockOffset int32
	Serial      string
	// IgnoreMSRs makes the MSRs that a PC's processors lack read as zero and ignore writes, since machine version 14.
	IgnoreMSRs bool
	// Agent adds a serial port for QEMU's guest agent, since machine version 14.
	Agent bool

	// Checkpoints says that the machine's backups get checkpoints, and do not replay it. CPU, if it exists, is the
	// processor of a PC that runs on the host's own, which needs checkpoints. Machine versions before 14 have neither.
	Checkpoints bool
	CPU         cpumodel.Model
}

// Device describes a virtio device; fields that its kind lacks are zero.
type Device struct {
	Kind     DeviceKind
	Capacity uint64 // of a disk, in bytes
	ReadOnly bool
	Serial   string
	Disk     event.DiskMode
	Medium   string // event.Medium's Source, of a disk that was put in or moved while the machine ran
	Mirror   string // event.Medium's
	MAC      [6]byte
	MTU      uint16

	// Machine versions before 14 have neither of these.
	Model     Model
	Unplugged bool // an operator holds the link of a network card down
}

// What a machine starts from is its board's matter.
type (
	Boot    = core.Boot
	Segment = core.Segment
)

// Modes of Boot.
const (
	BootKernel   = core.BootKernel
	BootFirmware = core.BootFirmware
	BootELF      = core.BootELF
	BootUEFI     = core.BootUEFI
	BootBIOS     = core.BootBIOS
)

// ConsoleStart is Config.Console of a VM that boots in an epoch. It is a function of
// the epoch alone, so that two boots never give one number to two bytes, whatever
// either printed unseen: nobody prints 2^40 bytes in an epoch.
func ConsoleStart(e event.Epoch) uint64 { return uint64(e) << 40 }

// choose fills in what is left to the version, and the version.
func (c Config) choose() Config {
	if c.Version == 0 {
		c.Version = Version
	}
	if c.Levels == 0 && Runs(c.Version) {
		c.Levels = 4 // OpenJDK refuses Sv57
		if quirks[c.Version].largestMMU && c.Arch == core.RISCV64 {
			c.Levels = 5
		}
	}
	return c
}

func (c *Config) check(ram uint64) error {
	if err := checkVersion(c.Version); err != nil {
		return err
	}
	switch {
	case c.Arch > core.AMD64:
		return fmt.Errorf("%v: this tandem does not support such guests", c.Arch)
	case c.Harts < 1 || c.Harts > MaxHarts:
		return fmt.Errorf("%d vCPUs: a machine has 1 to %d", c.Harts, MaxHarts)
	case c.RAM != ram:
		return fmt.Errorf("%d bytes of memory were provided for a machine that needs %d", ram, c.RAM)
	case c.Levels < 3 || c.Levels > 5:
		return fmt.Errorf("%d page table levels: choose 3, 4 or 5", c.Levels)
	case c.Arch == core.AMD64 && c.Levels != 4:
		return fmt.Errorf("%d page table levels: an x86-64 guest has 4", c.Levels)
	case c.AVX512 && c.Arch != core.AMD64:
		return fmt.Errorf("a guest for %v has no AVX-512", c.Arch)
	case c.Boot.Mode != BootKernel && c.Boot.Mode.PCFirmware() != (c.Arch == core.AMD64):
		return fmt.Errorf("this firmware or program is not for a guest of the architecture %v", c.Arch)
	case c.Boot.Mode.PCFirmware() && quirks[c.Version].minimalPC:
		return fmt.Errorf("machine version %d cannot boot through UEFI or BIOS: use version %d", c.Version, Version)
	case len(c.BootOrder) > c.Slots() || slices.ContainsFunc(c.BootOrder, func(slot event.DeviceID) bool { return int(slot) >= len(c.Devices) }):
		return errors.New("the boot order names a device that the machine does not have")
	case len(c.Devices) > c.Slots():
		return fmt.Errorf("%d virtio devices: a machine has %d slots", len(c.Devices), c.Slots())
	}
	if err := cmp.Or(c.CheckRAM(), c.checkNative(), c.CheckHardware()); err != nil {
		return err
	}
	if c.Boot.Mode.PCFirmware() {
		if err := layout.CheckFirmware(&c.Boot, c.RAM); err != nil {
			return err
		}
	}
	if c.Balloon > c.RAM {
		return fmt.Errorf("a guest with %d bytes of memory can't have a balloon of %d bytes", c.RAM, c.Balloon)
	}
	for i, d := range c.Devices {
		if d.Kind > CDROMDevice {
			return fmt.Errorf("virtio slot %d: a device of unknown kind %d", i, d.Kind)
		}
		if d.Disk > event.ReplicatedFlush {
			return fmt.Errorf("virtio slot %d: a disk of unknown mode %d", i, d.Disk)
		}
	}
	return c.checkCDROM()
}

// checkBoot refuses what does not fit into memory.
func (c *Config) checkBoot(ram *mem.RAM) error {
	if c.Boot.Mode.PCFirmware() {
		return nil
	}
	for _, s := range c.Boot.Segments {
		if _, ok := ram.Offset(s.Addr, uint64(len(s.Data))); !ok {
			return fmt.Errorf("%d bytes at %#x do not fit into %d MiB of memory: give the machine more memory", len(s.Data), s.Addr, ram.Size()>>20)
		}
	}
	return nil
}

// CheckRAM reports a size of memory that no machine has.
func (c *Config) CheckRAM() error {
	if !catalog.ValidRAM(c.RAM) {
		return fmt.Errorf("%d bytes of memory: the size must be a multiple of 4096, from 1 MiB to 1 TiB", c.RAM)
	}
	return nil
}

// State visits the Config. Version 6, the oldest that there is, was not written: so the
// version stands above the number of harts, and 6 as 0. A program that knows 6 alone
// finds too many harts in all others, and refuses them; one that knows RISC-V alone finds
// the architecture above the page table levels, and so too many of those. AVX-512 stands
// above the architecture, for the same reason.
func (c *Config) State(s *state.Coder) {
	const (
		unwritten = 6
		archShift = 8
		avx512    = 1 << 16
	)
	chosen := c.choose()
	harts, levels := uint32(c.Harts), uint32(chosen.Levels)|uint32(c.Arch)<<archShift
	if chosen.Version != unwritten {
		harts |= chosen.Version << 16
	}
	if c.AVX512 {
		levels |= avx512
	}
	state.U32(s, &harts)
	state.U32(s, &levels)
	if s.Loading() {
		c.Version = harts >> 16
		if c.Version == 0 {
			c.Version = unwritten
		}
		if err := checkVersion(c.Version); err != nil {
			s.Fail("%v", err)
			return
		}
		c.AVX512 = levels&avx512 != 0
		levels &^= avx512
		c.Harts, c.Levels, c.Arch = int(harts&0xffff), int(levels&0xff), core.Arch(levels>>archShift)
		if levels>>archShift > uint32(core.AMD64) {
			s.Fail("%d page table levels", levels)
			return
		}
	}
	state.U64(s, &c.RAM)
	state.U64(s, &c.Wall)
	s.Bytes(&c.Seed, 4096)
	str(s, &c.Append, 64<<10)
	state.U64(s, &c.Console)
	state.U64(s, &c.Balloon)
	state.List(s, &c.Devices, event.MaxSlots, func(d *Device) {
		state.U8(s, &d.Kind)
		state.U64(s, &d.Capacity)
		s.Bool(&d.ReadOnly)
		str(s, &d.Serial, 64)
		state.U8(s, &d.Disk)
		str(s, &d.Medium, event.MaxSource)
		str(s, &d.Mirror, event.MaxSource)
		s.Fixed(d.MAC[:])
		state.U16(s, &d.MTU)
	})
	c.Boot.State(s)
	if version := c.choose().Version; c.Arch == core.AMD64 && Runs(version) && !quirks[version].minimalPC {
		s.Fixed(c.UUID[:])
		state.List(s, &c.BootOrder, event.MaxSlots, func(slot *event.DeviceID) { state.U8(s, slot) })
	}
	if c.choose().Version >= NativeVersion {
		s.Bool(&c.Checkpoints)
		c.CPU.State(s)
	}
	if c.choose().Version >= HardwareVersion {
		c.hardwareState(s)
	}
}

func str(s *state.Coder, v *string, max int) {
	b := []byte(*v)
	s.Bytes(&b, max)
	*v = string(b)
}
