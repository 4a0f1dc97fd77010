// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
	"tandem/internal/machine/virtio"
	"tandem/internal/machine/virtio/rng"
	"tandem/internal/machine/x86/acpi"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/fwcfg"
	"tandem/internal/machine/x86/hpet"
	"tandem/internal/machine/x86/pc/layout"
	"tandem/internal/machine/x86/pci"
	"tandem/internal/machine/x86/pic"
	"tandem/internal/machine/x86/pit"
	"tandem/internal/machine/x86/pm"
	"tandem/internal/machine/x86/vga"
)

// chipset is a board with an entropy device in slot 0, whose time the test moves.
type chipset struct {
	*Board
	now      event.Ticks
	ended    string
	entropy  *rng.Device
	requests []event.EntropyRequest
}

func newChipset(mode core.BootMode) *chipset {
	c, ram := &chipset{}, 2<<20
	boot := &core.Boot{Mode: mode, Entry: layout.HighMemory}
	if mode.PCFirmware() {
		boot.Segments, ram = []core.Segment{{Data: bytes.Repeat([]byte{0xf4}, 4096)}, {Data: []byte("video")}}, catalog.MinFirmwareRAM
	}
	c.Board = New(Config{Processors: 2, Append: new(string), Boot: boot, UUID: [16]byte{1, 2, 3, 4, 15: 16}, BootOrder: []event.DeviceID{0}}, core.Machine{
		Now: func() event.Ticks { return c.now }, Running: func() bool { return false }, Break: new(bool),
		End: func(int) { c.ended = "off" }, Reset: func() { c.ended = "reset" },
	}, make([]byte, ram))
	c.entropy = rng.New(0, c.ram, c.Line(core.Slot0), func(o event.OutputBody) { c.requests = append(c.requests, o.(event.EntropyRequest)) }, rng.Config{})
	c.Plug(core.Slot0, "", c.entropy)
	c.PowerOn()
	return c
}

func (c *chipset) in(port uint64, size int) uint64 {
	v, _ := c.ports.Load(port, size)
	return v
}

// unmask lets the 8259s pass an ISA line on, as vector 0x20 + line.
func (c *chipset) unmask(line int) {
	for i, port := range []uint64{pic.FirstPort, pic.SecondPort} {
		c.ports.Store(port, 1, 0x11)
		for _, v := range []int{0x20 + 8*i, 4 >> i, 1, ^(1<<line | 1<<2) >> (8 * i)} {
			c.ports.Store(port+1, 1, uint64(uint8(v)))
		}
	}
}

func (c *chipset) pending() uint8 {
	if vector, ok := c.apic.Locals[0].Pending(c.now); ok {
		return vector
	}
	return 0
}

// A guest can power off and reset in each of a PC's ways.
func TestChipsetPower(t *testing.T) {
	for _, w := range []struct {
		port, size, v uint64
		want          string
	}{
		{pm.Port + pm.Control, 2, 1 << 13, "off"}, {pm.Port + pm.Control, 2, 1<<13 | 1<<10, ""},
		{acpi.ResetPort, 1, acpi.HardReset, "reset"}, {pci.ConfigPort, 4, 0x8000_0400, ""}, {fastPort, 1, 2, ""}, {fastPort, 1, 3, "reset"},
	} {
		c := newChipset(core.BootKernel)
		if c.ports.Store(w.port, int(w.size), w.v); c.ended != w.want {
			t.Errorf("%#x at port %#x: %q, want %q", w.v, w.port, c.ended, w.want)
		}
	}
}

// The ACPI power button interrupts once the guest has enabled it, and counts as one driver until the next boot.
func TestACPIButton(t *testing.T) {
	c := newChipset(core.BootKernel)
	c.unmask(acpi.SCILine)
	if c.PressButton(); c.pending() != 0 || c.ButtonDriver(0) != 0 {
		t.Error("the button works before the guest has enabled it")
	}
	c.ports.Store(pm.Port+2, 2, 1<<8)
	driver := c.ButtonDriver(0)
	if c.PressButton(); c.pending() != 0x29 || driver == 0 || c.ButtonDriver(7) != driver {
		t.Errorf("vector %#x, drivers %d and %d", c.pending(), driver, c.ButtonDriver(7))
	}
	if c.ports.Store(pm.Port, 2, 1<<8); c.pending() != 0 {
		t.Error("the interrupt stays after the guest has cleared it")
	}
	if c.PowerOn(); c.ButtonDriver(7) == driver {
		t.Error("the driver is the same after a reset")
	}
}

// A timer that a BIOS has left running does not wake an idle machine while its interrupt is masked.
func TestMaskedTimerIsSilent(t *testing.T) {
	c := newChipset(core.BootKernel)
	c.ports.Store(pit.Port+3, 1, 0x34)
	c.ports.Store(pit.Port, 1, 0)
	c.ports.Store(pit.Port, 1, 0)
	if due, ok := c.NextAlarm(); ok {
		t.Errorf("an alarm at %d", due)
	}
	c.unmask(timerLine)
	due, ok := c.NextAlarm()
	if !ok || !*c.m.Break {
		t.Fatal("no alarm, or the processor runs on without regard to it")
	}
	c.now = due
	if c.Ring(due); c.pending() != 0x20 {
		t.Errorf("vector %#x", c.pending())
	}
}

// A driver from before Virtio 1.0 finds its device through the ports, and is interrupted through the 8259s.
func TestLegacyDriver(t *testing.T) {
	const device, ring, buffer = 1, 0x4_0000, 0x8_0000
	c := newChipset(core.BootKernel)
	config := func(register uint64) uint64 {
		c.ports.Store(pci.ConfigPort, 4, 1<<31|device<<11|register)
		return c.in(pci.ConfigPort+4, 4)
	}
	if id := config(0); id != 0x1005<<16|virtio.PCIVendor {
		t.Fatalf("the device is %#x", id)
	}
	base, line := config(0x10)&^3, int(config(0x3c)&0xff)
	config(4)
	c.ports.Store(pci.ConfigPort+4, 2, 5)
	c.unmask(line)
	c.ports.Store(base+0x12, 1, 3)
	c.ports.Store(base+0x08, 4, ring>>12)
	le := binary.LittleEndian
	c.ram.Write(ring, le.AppendUint64(le.AppendUint64(nil, buffer), 2<<32|4)) // four writable bytes
	c.ram.Write(ring+16*c.in(base+0x0c, 2), []byte{0, 0, 1, 0, 0, 0})
	c.ports.Store(base+0x10, 2, 0)
	if len(c.requests) != 1 {
		t.Fatalf("%d requests", len(c.requests))
	}
	if err := c.entropy.Entropy(event.Entropy{ID: c.requests[0].ID, Data: []byte("dice")}); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 4)
	if c.ram.Read(buffer, got); string(got) != "dice" || int(c.pending()) != 0x20+line {
		t.Errorf("got %q and vector %#x", got, c.pending())
	}
	if c.in(base+0x13, 1) != 1 || c.pending() != 0 {
		t.Error("reading the interrupt status does not end the interrupt")
	}
}

// A kernel that is started directly finds the ACPI, SMBIOS and MP tables where a BIOS would put them.
func TestTablesInMemory(t *testing.T) {
	c := newChipset(core.BootKernel)
	low := make([]byte, layout.HighMemory)
	c.ram.Read(0, low)
	le := binary.LittleEndian
	check := func(signature string, at, length uint32) {
		t.Helper()
		if b := low[at:][:length]; !bytes.HasPrefix(b, []byte(signature)) || acpi.Checksum(b) != 0 {
			t.Errorf("%s at %#x: % x", signature, at, b)
		}
	}
	table := func(signature string, pointer uint32) uint32 {
		at := le.Uint32(low[pointer:])
		check(signature, at, le.Uint32(low[at+4:]))
		return at
	}
	check("RSD PTR ", acpi.Tables, 20)
	root := table("RSDT", acpi.Tables+16)
	table("DSDT", table("FACP", root+36)+40)
	check("_SM_", smbiosEntry, 31)
	check("_MP_", mpTables, 16)
	check("PCMP", mpTables+16, uint32(le.Uint16(low[mpTables+20:])))
	if !bytes.Contains(low[smbiosTables:mpTables], []byte{4, 3, 2, 1, 15: 16}) {
		t.Error("the SMBIOS tables lack the UUID")
	}
}

// Firmware is in memory after each reset, and reads the size of the rest from fw_cfg.
func TestFirmwareMemory(t *testing.T) {
	c, code := newChipset(core.BootBIOS), make([]byte, 1)
	for _, at := range []uint64{highRAM - 16, layout.HighMemory - 16} {
		c.ram.Write(at, []byte{0})
		if c.PowerOn(); !c.ram.Read(at, code) || code[0] != 0xf4 {
			t.Errorf("no firmware at %#x", at)
		}
	}
	read := func(item uint64, n int) (b []byte) {
		c.ports.Store(fwcfg.Port, 2, item)
		for range n {
			b = append(b, uint8(c.in(fwcfg.Port+1, 1)))
		}
		return b
	}
	directory := read(0x19, 2048)
	item := binary.BigEndian.Uint16(directory[bytes.Index(directory, []byte("etc/e820"))-4:])
	size := binary.LittleEndian.Uint64(read(uint64(item), 20)[8:])
	if size != catalog.MinFirmwareRAM-layout.MaxFirmware-vga.MemorySize || !c.ram.Read(size-1, code) || c.ram.Read(size, code) || c.ram.Read(0xa_0000, code) {
		t.Errorf("main memory has %d bytes, or is mapped beyond them", size)
	}
}

// Whatever a guest does with the chipset's registers, nothing panics, every alarm is served, and a board that
// is loaded from the state goes on like the original.
func FuzzChipset(f *testing.F) {
	for seed := range uint64(4) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		mode := []core.BootMode{core.BootKernel, core.BootBIOS}[seed%2]
		a, b := newChipset(mode), newChipset(mode)
		for round := range uint64(20) {
			a.poke(t, rand.New(rand.NewPCG(seed, 2*round)))
			var saved bytes.Buffer
			a.State(state.Saver(&saved))
			loader := state.Loader(&saved)
			b.State(loader)
			b.now = a.now
			for p := range a.ram.Pages() {
				if !bytes.Equal(a.ram.Content(p), b.ram.Content(p)) {
					copy(b.ram.Fill(p), a.ram.Content(p))
				}
			}
			var sums [2]uint64
			for i, c := range []*chipset{a, b} {
				c.poke(t, rand.New(rand.NewPCG(seed, 2*round+1)))
				h := state.Hasher()
				c.State(h)
				sums[i] = h.Sum()
			}
			if loader.Err() != nil || sums[0] != sums[1] {
				t.Fatalf("round %d: the loaded board differs: %v", round, loader.Err())
			}
		}
	})
}

// poke makes random accesses to all ports and to the chipset's registers in memory.
func (c *chipset) poke(t *testing.T, r *rand.Rand) {
	regions := c.ports.Regions()
	for range 2000 {
		size, v := 1<<r.IntN(3), r.Uint64()>>r.IntN(64)
		space, region := &c.ports, regions[r.IntN(len(regions))]
		at := region.Base + r.Uint64N(region.Size)
		switch r.IntN(8) {
		case 0:
			at = 0xc000 + r.Uint64N(0x20) // the first I/O BAR
		case 1:
			c.ports.Store(pci.ConfigPort, 4, 1<<31|r.Uint64N(32)<<11|r.Uint64N(0x50))
			at = pci.ConfigPort + 4 + r.Uint64N(4)
		case 2:
			size = 1 << r.IntN(4)
			space, at = &c.memory, []uint64{hpet.Base, hpet.Base + 0x100, apic.IOBase}[r.IntN(3)]+r.Uint64N(0x80)&^uint64(size-1)
		case 3:
			c.now += event.Ticks(r.Uint64N(1 << r.IntN(30)))
			if vector := c.pending(); vector != 0 {
				c.apic.Locals[0].Accept(vector)
			}
		}
		if r.IntN(3) == 0 {
			space.Load(at, size)
		} else {
			space.Store(at, size, v&(1<<(8*size)-1))
		}
		c.AfterTurn()
		c.Ring(c.now)
		if due, _ := c.NextAlarm(); due <= c.now {
			t.Fatalf("the alarm of %d is still due at %d, after an access to %#x", due, c.now, at)
		}
	}
}

// A kernel in an ELF file that was written for an older machine finds its devices unchanged.
func TestELFKernelKeepsItsDevices(t *testing.T) {
	for major, want := range map[byte]uint64{0: 0x1044, 2: 0x1005} { // of the boot protocol
		header := make([]byte, paramsSetupEnd)
		header[paramsVersion+1] = major
		b, _ := board(t, Config{})
		b.cfg.Boot.Segments = []core.Segment{{Addr: layout.BootParams, Data: header}}
		b.Plug(core.Slot0, "", rng.New(0, b.ram, b.Line(core.Slot0), nil, rng.Config{}))
		if id, _ := b.memory.Load(acpi.ECAMBase+1<<15+2, 2); id != want {
			t.Errorf("boot protocol %d: the device is %#x, want %#x", major, id, want)
		}
	}
}
