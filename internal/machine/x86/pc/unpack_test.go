// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"bytes"
	"compress/gzip"
	"debug/elf"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/x86/pc/layout"
)

const (
	linked    = 4 << 20 // where the test's kernel wants to be
	itsNeed   = 6 << 20
	itsMemory = 32 << 20
	unpacksAt = linked + 0x200 // the program that unpacks it
)

// kernelFile is what a payload holds: two segments with 16 bytes each, the second one after a gap in memory that the file
// has not, and the places of an address of 64 bits, of one that is taken from, and of one of 32 bits.
func kernelFile(change func(h *elf.Header64, p []elf.Prog64, places []uint32)) []byte {
	h := elf.Header64{Ident: [16]byte{0x7f, 'E', 'L', 'F', 2, 1, 1}, Machine: uint16(elf.EM_X86_64), Entry: linked + 3, Phoff: 64, Phnum: 3, Shoff: largePage + 0x2000}
	p := []elf.Prog64{
		{Type: uint32(elf.PT_LOAD), Off: largePage, Paddr: linked, Filesz: 16, Memsz: 0x1000},
		{Type: uint32(elf.PT_NOTE), Off: 1 << 40},
		{Type: uint32(elf.PT_LOAD), Off: largePage + 0x1800, Paddr: linked + 0x1400, Filesz: 16, Memsz: 0x4000},
	}
	places := []uint32{0, kernelBase&0xffff_ffff + linked, 0, kernelBase&0xffff_ffff + linked + 0x1404, 0, kernelBase&0xffff_ffff + linked + 0x1400}
	if change != nil {
		change(&h, p, places)
	}
	b := make([]byte, largePage+0x2000)
	_, _ = binary.Encode(b, binary.LittleEndian, h)
	_, _ = binary.Encode(b[64:], binary.LittleEndian, p)
	for i := range byte(16) {
		b[largePage+int(i)], b[largePage+0x1800+int(i)] = i, 0x80+i
	}
	b[largePage+0x1000] = 0xee // belongs to no segment
	for _, v := range places {
		b = binary.LittleEndian.AppendUint32(b, v)
	}
	return b
}

// packings are the formats that the board knows, and one that it does not.
var packings = map[string]func(b []byte) []byte{
	"zstd": func(b []byte) []byte {
		w, _ := zstd.NewWriter(nil)
		return withSize(w.EncodeAll(b, nil), len(b))
	},
	"gzip": func(b []byte) []byte {
		var out bytes.Buffer
		w := gzip.NewWriter(&out)
		_, _ = w.Write(b)
		w.Close()
		return out.Bytes() // has it
	},
	"lz4": func(b []byte) []byte {
		var out bytes.Buffer
		w := lz4.NewWriter(&out)
		_ = w.Apply(lz4.LegacyOption(true))
		_, _ = w.Write(b)
		w.Close()
		return withSize(out.Bytes(), len(b))
	},
	"none": func(b []byte) []byte { return withSize(b, len(b)) },
}

func withSize(b []byte, n int) []byte { return binary.LittleEndian.AppendUint32(b, uint32(n)) }

// packedBoot starts a kernel with a payload.
func packedBoot(payload []byte) *core.Boot {
	p := make([]byte, 0x268)
	le := binary.LittleEndian
	le.PutUint32(p[paramsAlignment:], largePage)
	p[paramsRelocatable] = 1
	le.PutUint32(p[paramsPayload:], 0x400)
	le.PutUint32(p[paramsPayloadSz:], uint32(len(payload)))
	le.PutUint64(p[paramsPreferred:], linked)
	le.PutUint32(p[paramsInitSize:], itsNeed)
	kernel := append(bytes.Repeat([]byte{0x90}, 0x400), payload...)
	return &core.Boot{Entry: unpacksAt, Segments: []core.Segment{{Addr: layout.BootParams, Data: p}, {Addr: linked, Data: kernel}}}
}

// starts switches a board on, twice, and returns it with the address at which it starts.
func starts(cfg Config) (*Board, uint64) {
	cfg.Processors = 1
	if cfg.Append == nil {
		cfg.Append = new(string)
	}
	b := New(cfg, core.Machine{Now: func() event.Ticks { return 0 }, Running: func() bool { return false }, Break: new(bool)}, make([]byte, itsMemory))
	b.PowerOn()
	b.PowerOn()
	return b, b.System.CPUs[0].PC()
}

func (b *Board) bytes(pa uint64, n int) []byte {
	out := make([]byte, n)
	b.ram.Read(pa, out)
	return out
}

// A kernel in a known format lies in memory as it is to run, at places of the seed's choice, and knows where.
func TestUnpacked(t *testing.T) {
	le := binary.LittleEndian
	seed := bytes.Repeat([]byte{1}, 64)
	for name, pack := range packings {
		for _, c := range []struct {
			cfg      Config
			at, up   uint64
			anywhere bool // in memory
		}{
			{cfg: Config{Seed: seed}, up: 184 * largePage, anywhere: true},
			{cfg: Config{Seed: seed, Append: new("quiet nokaslr")}, at: linked},
			{cfg: Config{Seed: seed, Append: new("mem=1G")}, at: linked, up: 184 * largePage},
			{cfg: Config{}, at: linked},
		} {
			c.cfg.Boot = packedBoot(pack(kernelFile(nil)))
			b, entry := starts(c.cfg)
			if name == "none" {
				if entry != unpacksAt || b.bytes(linked, 1)[0] != 0x90 {
					t.Errorf("a format that nobody knows: starts at %#x", entry)
				}
				continue
			}
			if c.anywhere {
				c.at = (entry - 3) &^ (largePage - 1)
			}
			first, second := b.bytes(c.at, 0x1400), b.bytes(c.at+0x1400, 0x4000)
			addresses := []uint64{le.Uint64(first), uint64(le.Uint32(second)), uint64(le.Uint32(second[4:]))}
			want := []uint64{0x0706050403020100 + c.up, 0x83828180 + c.up, 0x87868584 - c.up}
			if entry != c.at+3 || !slices.Equal(addresses, want) {
				t.Errorf("%s: it starts at %#x with addresses %x, want %#x and %x", name, entry, addresses, c.at+3, want)
			}
			if !bytes.Equal(first[16:], make([]byte, 0x1400-16)) || !bytes.Equal(second[16:], make([]byte, 0x4000-16)) {
				t.Errorf("%s: there is more than the kernel's segments", name)
			}
			if flagged := b.bytes(layout.BootParams+paramsFlags, 1)[0]&flagMoved != 0; flagged != (c.up != 0) {
				t.Errorf("%s: the kernel is told %v of chance", name, flagged)
			}
		}
	}
}

// After a reset a kernel is elsewhere.
func TestPlaceByChance(t *testing.T) {
	k := packed{preferred: linked, need: itsNeed, align: largePage, moves: true}
	b, _ := starts(Config{Seed: bytes.Repeat([]byte{1}, 64), Boot: packedBoot(packings["none"](nil))})
	seen := map[uint64]bool{}
	for now := range event.Ticks(20) {
		b.m.Now = func() event.Ticks { return now }
		p, err := b.choosePlace(&k)
		if err != nil || p.at < linked || p.at+itsNeed > itsMemory || linked+p.up+itsNeed > kernelSpace || p.at%largePage+p.up%largePage != 0 {
			t.Fatalf("a place at %#x, and %#x further up: %v", p.at, p.up, err)
		}
		seen[p.up] = true
	}
	if len(seen) < 15 {
		t.Errorf("%d places after 20 resets", len(seen))
	}
}

// What can't be unpacked, or would reach beyond its memory, is started as an older machine starts everything.
func TestNotUnpacked(t *testing.T) {
	type changed = func(h *elf.Header64, p []elf.Prog64, places []uint32)
	zstd := packings["zstd"]
	header := func(at int, v uint32) *core.Boot {
		b := packedBoot(zstd(kernelFile(nil)))
		binary.LittleEndian.PutUint32(b.Segments[0].Data[at:], v)
		return b
	}
	cases := map[string]*core.Boot{
		"a payload beyond the kernel":     header(paramsPayload, 1<<31),
		"a payload without an end":        header(paramsPayloadSz, 0xffff_ffff),
		"a kernel beyond its addresses":   header(paramsPreferred, 0xffe0_0000),
		"a kernel larger than memory":     header(paramsInitSize, itsMemory),
		"a kernel larger than its memory": header(paramsInitSize, 1<<20),
		"a strange alignment":             header(paramsAlignment, 3),
		"an end too soon":                 packedBoot(withSize(zstd(kernelFile(nil))[:40], 5<<20)),
		"less than it says":               packedBoot(withSize(zstd(kernelFile(nil)), 5<<20)),
		"no file":                         packedBoot(zstd([]byte("kernel"))),
	}
	for name, change := range map[string]changed{
		"another processor":                func(h *elf.Header64, _ []elf.Prog64, _ []uint32) { h.Machine = uint16(elf.EM_RISCV) },
		"a beginning elsewhere":            func(h *elf.Header64, _ []elf.Prog64, _ []uint32) { h.Entry = 0 },
		"headers beyond the file":          func(h *elf.Header64, _ []elf.Prog64, _ []uint32) { h.Phoff = 1 << 63 },
		"an end beyond the file":           func(h *elf.Header64, _ []elf.Prog64, _ []uint32) { h.Shoff = ^uint64(0) },
		"a segment beyond the file":        func(_ *elf.Header64, p []elf.Prog64, _ []uint32) { p[2].Off = 1 << 62 },
		"a segment beyond memory":          func(_ *elf.Header64, p []elf.Prog64, _ []uint32) { p[2].Memsz = ^uint64(0) },
		"a segment below the kernel":       func(_ *elf.Header64, p []elf.Prog64, _ []uint32) { p[0].Paddr = 0 },
		"a segment that goes up":           func(_ *elf.Header64, p []elf.Prog64, _ []uint32) { p[2].Paddr = linked + 0x2000 },
		"segments one over the other":      func(_ *elf.Header64, p []elf.Prog64, _ []uint32) { p[2].Paddr = linked },
		"no segments":                      func(h *elf.Header64, _ []elf.Prog64, _ []uint32) { h.Phnum = 0 },
		"an address outside of the kernel": func(_ *elf.Header64, _ []elf.Prog64, places []uint32) { places[1] = 1 },
	} {
		cases[name] = packedBoot(zstd(kernelFile(change)))
	}
	seed := bytes.Repeat([]byte{1}, 64)
	for name, boot := range cases {
		b, entry := starts(Config{Boot: boot, Seed: seed})
		old, _ := starts(Config{Boot: boot, Seed: seed, PackedKernel: true})
		if entry != unpacksAt || !bytes.Equal(b.bytes(0, itsMemory), old.bytes(0, itsMemory)) {
			t.Errorf("%s: starts at %#x, or has another memory", name, entry)
		}
	}
}

// Whatever is in a kernel's file, it stays within its room.
func FuzzVmlinux(f *testing.F) {
	whole := kernelFile(nil)
	f.Add(whole[:64+3*56], whole[largePage+0x2000:], uint64(linked))
	room := make([]byte, largePage+itsNeed)
	f.Fuzz(func(_ *testing.T, start, places []byte, preferred uint64) {
		file := room[:min(len(whole)+len(places), itsNeed)]
		clear(file[:4096])
		copy(file, start)
		copy(file[largePage+0x2000:], places)
		if v, err := readVmlinux(file, &packed{preferred: preferred, need: itsNeed}); err == nil {
			v.load(room)
			_, _ = v.move(room[largePage:], preferred, 5*largePage)
		}
	})
}
