// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/emit"
	"tandem/internal/machine/x86/isa"
)

// The assembler tests of FEX, another emulator: 2,500 small programs that say what is in which
// register when they halt. With nasm and a checkout of github.com/FEX-Emu/FEX:
//
//	FEX=/path/to/FEX go test ./machine/x86/cpu -run FEX
func TestFEX(t *testing.T) {
	root := os.Getenv("FEX")
	if root == "" {
		t.Skip("FEX names no checkout of FEX")
	}
	root = filepath.Join(root, "unittests")
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		name, _ := filepath.Rel(root, path)
		if err != nil || !strings.HasSuffix(path, "ASM") && !strings.Contains(name, "ASM/") || filepath.Ext(path) != ".asm" {
			return err
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, d := range fexDiffers {
				if ok, _ := filepath.Match(d.name, name); ok {
					t.Skip(d.why)
				}
			}
			runFEX(t, root, path, strings.HasPrefix(name, "32"))
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// fexDiffers are tests that can't pass, and why.
var fexDiffers = []struct{ name, why string }{
	{"ASM/3DNow/*", "3DNow is not promised"},
	{"ASM/FEX_bugs/*3DNow*", "3DNow is not promised"},
	{"ASM/FEX_bugs/REX/DDDNow.asm", "3DNow is not promised"},
	{"ASM/TwoByte/0F_0E.asm", "3DNow is not promised"},
	{"ASM/modrm_oob/DDD.asm", "3DNow is not promised"},
	{"ASM/SSE4a/*", "SSE4a is not promised"},
	{"ASM/SSELanePreservation/*q_*", "SSE4a is not promised"},
	{"ASM/REP/F3_2B.asm", "SSE4a is not promised"},
	{"ASM/REPNE/F2_2B.asm", "SSE4a is not promised"},
	{"ASM/modrm_oob/SecondaryREP*.asm", "SSE4a is not promised"},
	{"ASM/VEX/vaes*256.asm", "VAES is not promised"},
	{"ASM/VEX/vpclmulqdq_256.asm", "VPCLMULQDQ is not promised"},
	{"ASM/modrm_oob/VEX.asm", "VPCLMULQDQ is not promised"},
	{"*ASM/Secondary/07_XX_00.asm", "expects what Linux says for SGDT"},
	{"*ASM/Secondary/07_XX_04.asm", "expects what Linux says for SMSW"},
	{"ASM/FEX_bugs/32bit_syscall.asm", "is a program of Linux"},
	{"32Bit_ASM/FEX_bugs/InlineSyscall.asm", "is a program of Linux"},
	{"ASM/TwoByte/0F_02.asm", "is a program of Linux"},
	{"ASM/Primary/Primary_8C*.asm", "expects segment selectors of Linux"},
	{"*ASM/Primary/Primary_CF.asm", "expects segment selectors of Linux"},
	{"32Bit_ASM/Primary/Pop_Segments.asm", "expects segment selectors of Linux"},
	{"ASM/Primary/Primary_E[89].asm", "jumps to where nothing is; on FEX's own list"},
	{"ASM/Primary/Primary_9[CD].asm", "is a user's program: here POPF clears IF"},
	{"ASM/FEX_bugs/ShiftZeroFlagsUpdate.asm", "is a user's program: here POPF clears IF"},
	{"32Bit_ASM/FEX_bugs/rep_lods_bug.asm", "is a user's program: here POPF clears IF"},
	{"ASM/TwoByte/0F_31.asm", "expects a TSC that has begun"},
	{"ASM/VEX/vldmxcsr.asm", "expects that MXCSR loses its flags; on FEX's own list"},
	{"*ASM/X87/D9_F[29].asm", "expects one processor's last bit of FPTAN and FYL2XP1; on FEX's own list"},
	{"ASM/X87/FXAM_Simple.asm", "fails on processors too; on FEX's own list"},
	{"ASM/X87/X87MMXInteraction.asm", "fails on processors too; on FEX's own list"},
}

// fexConfig is what stands at a test's head.
type fexConfig struct {
	RegData                   map[string]any
	MemoryRegions, MemoryData map[string]string
}

// Where FEX has what, and places for our tables beyond it.
const (
	fexCode    = 0x1_0000
	fexScratch = 0xe000_0000
	fexStack   = 0xc000_0000
	fexSystem  = 0x7ff0_0000_0000
	fexIDT     = fexSystem + 0x1000
	fexGDT     = fexSystem + 0x2000
	fexLDT     = fexSystem + 0x3000
	fexHalt    = fexSystem + 0x4000
	page       = 0x1000

	// Enough for those that ask for gigabytes and touch their ends.
	fexRegion = 16 * page
)

func runFEX(t *testing.T, root, path string, bits32 bool) {
	src, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var config fexConfig
	_, head, _ := strings.Cut(string(src), "%ifdef CONFIG")
	head, _, _ = strings.Cut(head, "%endif")
	if err := json.Unmarshal([]byte(head), &config); err != nil {
		t.Fatal(err)
	}
	g := newFEX(t)
	g.bytes(fexCode, assembleFEX(t, root, string(src), bits32))
	for at, size := range config.MemoryRegions {
		from, n := number(t, at), number(t, size)
		g.cover(from, min(n, fexRegion))
		g.cover(from+n-min(n, fexRegion), min(n, fexRegion))
	}
	for at, data := range config.MemoryData {
		g.bytes(number(t, at), fexData(t, data))
	}
	if bits32 {
		g.seg[isa.CS].attr = g.seg[isa.CS].attr&^attrLong | attrBig
		g.changeMode()
	}
	for range 100 {
		g.Run(0, 1_000_000)
	}
	if g.Waiting() != Halted || g.rip >= fexHalt {
		t.Fatalf("exception: %s, stack %x, cr2 %#x", g.Describe(), g.stack(), g.cr2)
	}
	for name, want := range config.RegData {
		got, want := g.register(t, strings.ToUpper(name)), numbers(t, want)
		if got = got[:min(len(got), len(want))]; fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s is %x, want %x", name, got, want)
		}
	}
}

// assembleFEX wraps a test as FEX does.
func assembleFEX(t *testing.T, root, src string, bits32 bool) []byte {
	before := "BITS 64\n"
	if bits32 {
		before = "BITS 32\norg 10000h\nmov eax, 0x17\nmov ds, ax\nmov es, ax\n"
	}
	in, out := filepath.Join(t.TempDir(), "in"), filepath.Join(t.TempDir(), "out")
	if err := os.WriteFile(in, []byte(before+src+"\nret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if msg, err := exec.Command("nasm", "-i", root+"/ASM/Includes/", in, "-o", out).CombinedOutput(); err != nil {
		t.Fatalf("nasm: %v\n%s", err, msg)
	}
	code, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	return code
}

func number(t *testing.T, s string) uint64 {
	v, err := strconv.ParseUint(strings.ToLower(s), 0, 64)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// numbers are the expected value of a register: one, or a list of 64 bits each.
func numbers(t *testing.T, v any) (all []uint64) {
	if list, ok := v.([]any); ok {
		for _, v := range list {
			all = append(all, number(t, fmt.Sprint(v)))
		}
		return all
	}
	return []uint64{number(t, fmt.Sprint(v))}
}

// fexData are numbers between blanks, each with its lowest byte first.
func fexData(t *testing.T, s string) (b []byte) {
	for _, n := range strings.Fields(s) {
		for n = strings.TrimPrefix(n, "0x"); n != ""; n = n[:max(0, len(n)-2)] {
			b = append(b, byte(number(t, "0x"+n[max(0, len(n)-2):])))
		}
	}
	return b
}

// fexGuest is a processor whose pages are mapped as they are asked for.
type fexGuest struct {
	*CPU
	apics *apic.System
	free  uint64 // the next page of RAM that nobody has

	written []uint64 // pages of RAM that a random program may change

	listings []*emit.Listing // of all its translations
	trail    []uint64        // the addresses of the last runWithTrail
}

const fexRAM = 8 << 20

func newFEX(testing.TB) *fexGuest { return newFEXIn(make([]byte, fexRAM)) }

func newFEXIn(ram []byte) *fexGuest {
	g := &fexGuest{free: 2 * page}
	local := apic.New(1, func() event.Ticks { return g.now() })
	s := New(1, Config{RandomKey: func() []byte { return nil }, Bus: &bus.Bus{}, Ports: &bus.Bus{}, Clock: steady{}, Local: local.Locals, Break: new(bool),
		Wall: func() uint64 { return 0 }, Shutdown: func() { g.Resample() }}) // as the machine does
	s.SetRAM(mem.NewAt(mem.Layout{}, ram, s))
	g.CPU, g.apics = s.CPUs[0], local
	g.cover(fexScratch, 10*page)
	g.cover(fexScratch+0x800_0000-page, 2*page)
	g.cover(fexStack, 4*page)
	g.system()
	g.Start64(fexCode, 0, page)
	g.cr4 |= cr4FSGSBASE | cr4OSXSAVE | cr4OSFXSR | cr4OSXMM
	g.xcr0 = xcr0Known
	g.idt, g.gdt = table{base: fexIDT, limit: page - 1}, table{base: fexGDT, limit: page - 1}
	g.seg[ldtr].limit, g.r[bases+ldtr] = page-1, fexLDT
	g.r[isa.RSP], g.r[isa.RDX] = fexStack+4*page, 0
	g.setFlags(fixedFlag | flagIF)
	g.changeMode()
	return g
}

// Run executes exactly n steps, if it can.
func (g *fexGuest) Run(s event.Step, n uint64) (used uint64, yield bool) { return g.CPU.Run(s, n, n) }

// system makes descriptor tables. Each exception halts at a place of its own.
func (g *fexGuest) system() {
	le := binary.LittleEndian
	const start, code, data = 0x10, 0x00af9b000000ffff, 0x00cff3000000ffff // start is Start64's CS
	for i := range uint64(page / 8) {
		g.bytes(fexGDT+8*i, le.AppendUint64(nil, data))
		g.bytes(fexLDT+8*i, le.AppendUint64(nil, data))
	}
	g.bytes(fexGDT+start, le.AppendUint64(nil, code))
	for i := range uint64(32) {
		to := fexHalt + i
		gate := le.AppendUint64(nil, to&0xffff|start<<16|0x8e<<40|to>>16&0xffff<<48)
		g.bytes(fexIDT+16*i, le.AppendUint64(gate, to>>32))
		g.bytes(to, []byte{0xf4})
	}
}

func (g *fexGuest) load(pa uint64) uint64 {
	var b [8]byte
	g.sys.RAM.Read(pa, b[:])
	return binary.LittleEndian.Uint64(b[:])
}

// place returns where a linear address is in RAM, with a page for it.
func (g *fexGuest) place(va uint64) uint64 {
	at := uint64(page)
	for shift := 39; shift >= 12; shift -= 9 {
		entry := at + va>>shift&511*8
		if g.load(entry) == 0 {
			g.sys.RAM.Write(entry, binary.LittleEndian.AppendUint64(nil, g.free|ptePresent|pteWrite|pteUser))
			g.free += page
		}
		at = g.load(entry) &^ (page - 1)
	}
	return at + va&(page-1)
}

func (g *fexGuest) cover(va, size uint64) {
	for p := va &^ (page - 1); p < va+size; p += page {
		g.place(p)
	}
}

func (g *fexGuest) bytes(va uint64, b []byte) {
	for i := range b {
		g.sys.RAM.Write(g.place(va+uint64(i)), b[i:i+1])
	}
}

// stack is what an exception has pushed.
func (g *fexGuest) stack() []uint64 {
	sp := g.place(g.r[isa.RSP])
	return []uint64{g.load(sp), g.load(sp + 8)}
}

func (g *fexGuest) register(t *testing.T, name string) []uint64 {
	for i, n := range []string{"RAX", "RCX", "RDX", "RBX", "RSP", "RBP", "RSI", "RDI"} {
		if n == name {
			return g.r[i : i+1]
		}
	}
	kind := strings.TrimRight(name, "0123456789")
	i := int(number(t, name[len(kind):]))
	switch kind {
	case "R":
		return g.r[i : i+1]
	case "XMM":
		return g.v[i][:]
	case "MM": // a register of the x87 unit, by its number and not from the top
		var b [legacySize]byte
		g.x87.putLegacy(b[:])
		le := binary.LittleEndian
		at := 32 + 16*((i-int(le.Uint16(b[2:])>>11))&7)
		return []uint64{le.Uint64(b[at:]), uint64(le.Uint16(b[at+8:]))}
	}
	t.Fatalf("no register %s", name)
	return nil
}
