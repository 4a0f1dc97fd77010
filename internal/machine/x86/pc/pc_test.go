// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"strings"
	"testing"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
	"tandem/internal/machine/virtio"
	"tandem/internal/machine/virtio/balloon"
	"tandem/internal/machine/virtio/blk"
	"tandem/internal/machine/virtio/console"
	"tandem/internal/machine/virtio/input"
	"tandem/internal/machine/virtio/net"
	"tandem/internal/machine/virtio/rng"
	"tandem/internal/machine/x86/acpi"
	"tandem/internal/machine/x86/pc/layout"
)

// board is one without a machine around it; it notes how the guest ended.
func board(t *testing.T, cfg Config) (b *Board, ended *string) {
	t.Helper()
	ended = new(string)
	cfg.Processors = max(cfg.Processors, 1)
	cfg.Boot = &core.Boot{Entry: layout.HighMemory}
	if cfg.Append == nil {
		cfg.Append = new(string)
	}
	return New(cfg, core.Machine{
		Now: func() event.Ticks { return 0 }, Running: func() bool { return false }, Break: new(bool),
		End: func(int) { *ended = "off" }, Reset: func() { *ended = "reset" },
	}, make([]byte, 2<<20)), ended
}

// A kernel is told of all memory, and of none twice.
func TestMemoryMap(t *testing.T) {
	for _, size := range []uint64{1 << 20, 64 << 20, lowRAM, lowRAM + 4096, 64 << 30} {
		sum, end := uint64(0), uint64(0)
		for _, m := range memoryMap(size) {
			if m.base < end {
				t.Errorf("%d MiB: %#x is in two places", size>>20, m.base)
			}
			if end = m.base + m.size; m.kind == usable {
				sum += m.size
			}
		}
		if lost := size - sum; lost != layout.HighMemory-lowEnd {
			t.Errorf("%d MiB: %d bytes are not usable", size>>20, lost)
		}
	}
}

// A system is started with what it must know, after a reset as at first.
func TestStart(t *testing.T) {
	b, _ := board(t, Config{Append: new("quiet"), Seed: []byte("own placerandomness")})
	for range 2 {
		b.PowerOn()
		p := make([]byte, paramsSize)
		b.ram.Read(layout.BootParams, p)
		le := binary.LittleEndian
		if n := p[paramsEntries]; n != 4 || le.Uint64(p[paramsRSDP:]) != acpi.Tables {
			t.Errorf("%d places of memory, tables at %#x", n, le.Uint64(p[paramsRSDP:]))
		}
		line, seed := make([]byte, 19), make([]byte, 16+10)
		b.ram.Read(uint64(le.Uint32(p[paramsCommand:])), line)
		b.ram.Read(le.Uint64(p[paramsData:]), seed)
		if string(line) != "console=ttyS0 quiet" || string(seed[16:]) != "randomness" || string(p[paramsUnused:paramsUnused+9]) != "own place" {
			t.Errorf("started with %q and %q", line, seed)
		}
		b.ram.Write(layout.BootParams, make([]byte, paramsSize)) // as a guest may
		b.ram.Write(commandLine, make([]byte, 100))
	}
	if got := string(words("root=/dev/vda console=hvc0")); got != "root=/dev/vda console=hvc0\x00" {
		t.Errorf("a console that was chosen: %q", got)
	}
	if got := words(strings.Repeat("x", 1<<20)); len(got) != maxCommandLine+1 {
		t.Errorf("a line without end has %d bytes", len(got))
	}
}

// A device is on PCI by its place, and an empty slot is nothing there.
func TestPlaces(t *testing.T) {
	b, _ := board(t, Config{Minimal: true})
	b.Plug(core.Slot0, "virtio0", virtio.Empty{})
	b.Plug(core.Button, "button", input.New(b.RAM(), b.Line(core.Button), input.Config{}))
	for device, want := range map[uint64]uint64{0: 0x0008_1b36, 1: 0xffff_ffff, 1 + uint64(core.Button): 0x1052_1af4} {
		if got, _ := b.memory.Load(acpi.ECAMBase+device<<15, 4); got != want {
			t.Errorf("device %d is %#x, want %#x", device, got, want)
		}
	}
}

// The ports end the machine for those values only that the tables tell.
func TestPower(t *testing.T) {
	b, ended := board(t, Config{Minimal: true})
	for _, c := range []struct {
		port, v uint64
		want    string
	}{{0x600, 0, ""}, {0x600, 0x14, ""}, {0x600, 0x34, "off"}, {0x601, 0x34, ""}, {0x602, 0, ""}, {0x602, 1, "reset"}} {
		*ended = ""
		if b.ports.Store(c.port, 1, c.v); *ended != c.want {
			t.Errorf("%#x at port %#x: %q, want %q", c.v, c.port, *ended, c.want)
		}
	}
	if _, ok := b.ports.Load(0x70, 1); ok {
		t.Error("there is a clock that no table tells of")
	}
}

// Whatever a driver stores to any device, and wherever it puts registers and rings, nothing
// panics, and the state can be saved and loaded.
func TestHostile(t *testing.T) {
	build := func() *Board {
		b, _ := board(t, Config{Processors: 2})
		emit := func(event.OutputBody) {}
		for i, d := range []bus.Device{
			blk.New(0, b.RAM(), b.Line(core.Slot0), emit, blk.Config{Capacity: 1 << 20}),
			net.New(1, b.RAM(), b.Line(core.Slot0+1), emit, net.Config{}),
			rng.New(2, b.RAM(), b.Line(core.Slot0+2), emit, rng.Config{}),
			console.New(3, b.RAM(), b.Line(core.Slot0+3), emit, console.Config{}),
			input.New(b.RAM(), b.Line(core.Button), input.Config{}),
			balloon.New(b.RAM(), b.Line(core.Balloon), balloon.Config{Release: b.RAM().Release}),
		} {
			b.Plug(core.Slot0+core.Place(i), "", d)
		}
		b.PowerOn()
		return b
	}
	b, r := build(), rand.New(rand.NewPCG(5, 6))
	hash := func(b *Board) uint64 {
		c := state.Hasher()
		b.State(c)
		return c.Sum()
	}
	fields := []uint64{0x00, 0x08, 0x0c, 0x10, 0x14, 0x14, 0x14, 0x16, 0x18, 0x1a, 0x1c, 0x1c, 0x20, 0x28, 0x30, 0x1000, 0x1004, 0x1000, 0x2000, 0x3000}
	notified := 0
	for i := range 200_000 {
		device, v, size := uint64(1+r.IntN(6)), r.Uint64()>>r.IntN(64), 1<<r.IntN(4)
		ecam := acpi.ECAMBase + device<<15
		switch r.IntN(8) {
		case 0:
			b.memory.Store(ecam+r.Uint64N(256)&^uint64(size-1), size, v)
		case 1: // as it should be
			b.memory.Store(ecam+4, 2, 6)
			b.memory.Store(ecam+0x10, 4, acpi.WindowBase+device<<16)
		case 2:
			b.ram.Write(r.Uint64N(2<<20), binary.LittleEndian.AppendUint64(nil, v%(2<<20)))
		default:
			at := fields[r.IntN(len(fields))]
			if at < 0x20 && at >= 0x10 {
				size, v = 2, v%16
			}
			if at == 0x14 {
				size, v = 1, []uint64{0, 3, 11, 15, 15, 15}[r.IntN(6)]
			}
			if b.memory.Store(acpi.WindowBase+device<<16+at, size, v%(2<<20)) && at >= 0x1000 {
				notified++
			}
			b.memory.Load(acpi.WindowBase+device<<16+at, size)
		}
		if i%5000 == 0 {
			var saved bytes.Buffer
			b.State(state.Saver(&saved))
			again := build()
			c := state.Loader(&saved)
			again.State(c)
			if c.Err() != nil || hash(again) != hash(b) {
				t.Fatalf("loaded, it is another one: %v", c.Err())
			}
		}
	}
	if notified < 1000 {
		t.Errorf("the devices were hardly reached: %d times", notified)
	}
}
