// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"encoding/binary"
	"testing"

	"tandem/internal/host/codemem"
	"tandem/internal/machine/x86/hosttest"
	"tandem/internal/machine/x86/isa"
)

// handle makes a gate to HLT for an exception, with tables at the end of the harness's memory.
func (g *guest) handle(vector uint64) {
	const at = hosttest.MemoryAt + 0x1000
	le := binary.LittleEndian
	b := make([]byte, 0x200)
	le.PutUint64(b[0x10:], 0x00af_9b00_0000_ffff) // CS
	gate := b[0x100+16*vector:]
	le.PutUint64(gate, uint64(at+0xf00)&0xffff|0x10<<16|0x8e00<<32|(at+0xf00)>>16<<48)
	g.place(at, b)
	g.place(at+0xf00, []byte{0xf4})
	g.gdt, g.idt = table{at, 0x17}, table{at + 0x100, 0xff}
}

// Breakpoints come before an instruction, behind an access to data or a port, and nowhere else.
func TestBreakpoints(t *testing.T) {
	const at, data = hosttest.CodeAt, hosttest.MemoryAt
	code := []byte{
		0x48, 0x89, 0x06, // mov [rsi], rax
		0x8a, 0x4e, 0x10, // mov cl, [rsi+16]
		0x48, 0x89, 0x46, 0x20, // mov [rsi+32], rax
		0xe4, 0x80, // in al, 0x80
		0xf4,
	}
	for _, c := range []struct {
		name    string
		address uint64
		dr7     uint64 // its second half
		want    uint64 // the address that the exception tells, 0 if there is none
	}{
		{"instruction", at + 3, 0, at + 3},
		{"inside an instruction", at + 4, 0, 0},
		{"store", data + 4, 0xd, at + 3},
		{"last byte of a store", data + 7, 1, at + 3},
		{"behind a store", data + 8, 1, 0},
		{"load, of stores", data + 16, 1, 0},
		{"load, of both", data + 16, 3, at + 6},
		{"8 bytes", data + 32, 9, at + 10},
		{"port", 0x80, 2, at + 12},
	} {
		g := newGuest(t)
		g.handle(vectorDB)
		g.cr4 |= cr4DE
		g.place(at, code)
		g.r[isa.RSI], g.r[isa.RSP] = data, data+0x1000
		g.Run(0, 1) // the pages are in the TLB
		g.rip = at
		g.r[isa.RAX], g.r[isa.RBX] = c.address, c.dr7<<24|0x10
		g.one(0x0f, 0x23, 0xd0) // mov dr2, rax
		g.one(0x0f, 0x23, 0xfb) // mov dr7, rbx
		g.Run(1, 100)
		sp, hits := uint64(data+0x1000), uint64(0)
		told := uint64(0)
		if g.rip != at+uint64(len(code)) {
			told, hits = binary.LittleEndian.Uint64(g.memory()[sp-40-data:]), 4
		}
		if told != c.want || g.dr[6]&0xf != hits {
			t.Errorf("%s: #DB at %#x with DR6 %#x, want %#x", c.name, told, g.dr[6], c.want)
		}
	}
}

// A breakpoint stops a loop that runs translated already.
func TestBreakpointsInTranslatedCode(t *testing.T) {
	if !codemem.Supported() {
		t.Skip("nothing is translated on this host")
	}
	code, err := codemem.New(8 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer code.Close()
	for name, c := range map[string]struct{ address, dr7 uint64 }{
		"store":       {hosttest.MemoryAt, 0xd},
		"instruction": {hosttest.CodeAt + 3, 0},
	} {
		g := newGuest(t)
		g.Translate(code.RW, code.RX())
		g.handle(vectorDB)
		g.place(hosttest.CodeAt, []byte{0x48, 0x89, 0x06, 0x48, 0xff, 0xc0, 0xeb, 0xf8}) // 1: mov [rsi], rax; inc rax; jmp 1
		g.r[isa.RSI], g.r[isa.RSP] = hosttest.MemoryAt, hosttest.MemoryAt+0x1000
		g.Run(0, 10000)
		if g.System.Stats().Translated.Steps == 0 {
			t.Skip("nothing is translated on this host")
		}
		g.r[isa.RBX], g.r[isa.RCX] = c.address, c.dr7<<24|0x10
		g.one(0x0f, 0x23, 0xd3) // mov dr2, rbx
		g.one(0x0f, 0x23, 0xf9) // mov dr7, rcx
		if g.Run(10000, 10); g.Waiting() != Halted || g.dr[6]&dr6Hits != 4 {
			t.Errorf("%s: the loop goes on, DR6 is %#x", name, g.dr[6])
		}
	}
}

// Translated code uses the rest of a watched page by itself, and stops at the first access that overlaps the breakpoint.
func TestBesideBreakpoint(t *testing.T) {
	code, err := codemem.New(8 << 20)
	if err != nil || !codemem.Supported() {
		t.Skip("nothing is translated on this host")
	}
	defer code.Close()
	const watched = hosttest.MemoryAt + 0x800
	for name, c := range map[string]struct {
		loop       []byte
		from, stop uint64
	}{
		"stores upward":  {[]byte{0x48, 0x89, 0x06, 0x48, 0xff, 0xc6, 0xeb, 0xf8}, watched - 2000, watched - 7},          // mov [rsi], rax; inc rsi
		"loads downward": {[]byte{0x8b, 0x06, 0x48, 0xff, 0xce, 0xeb, 0xf9}, watched + 2000, watched + 3},                // mov eax, [rsi]; dec rsi
		"a window":       {[]byte{0x8a, 0x06, 0x88, 0x46, 9, 0x48, 0xff, 0xc6, 0xeb, 0xf6}, watched - 2000, watched - 9}, // mov al, [rsi]; mov [rsi+9], al; inc rsi
	} {
		g := newGuest(t)
		g.Translate(code.RW, code.RX())
		g.handle(vectorDB)
		g.place(hosttest.CodeAt, c.loop)
		g.r[isa.RSI], g.r[isa.RSP], g.r[isa.RBX], g.r[isa.RCX] = c.from, hosttest.MemoryAt+0x1800, watched, 0xf<<24|0x10
		g.one(0x0f, 0x23, 0xd3) // mov dr2, rbx
		g.one(0x0f, 0x23, 0xf9) // mov dr7, rcx
		g.Run(0, 10000)
		if steps := g.System.Stats().Translated.Steps; g.Waiting() != Halted || g.r[isa.RSI] != c.stop || steps > 0 && steps < 5000 {
			t.Errorf("%s: it stops at %#x instead of %#x, after %d translated steps", name, g.r[isa.RSI], c.stop, steps)
		}
	}
}

// watching returns a guest with a breakpoint on loads and stores of four bytes.
func watching(t *testing.T, at uint64, code []byte) *guest {
	g := newGuest(t)
	g.handle(vectorDB)
	g.place(hosttest.CodeAt, code)
	g.r[isa.RSP], g.r[isa.RBX], g.r[isa.RCX] = hosttest.MemoryAt+0x1800, at, 0xf<<24|0x10
	g.one(0x0f, 0x23, 0xd3) // mov dr2, rbx
	g.one(0x0f, 0x23, 0xf9) // mov dr7, rcx
	return g
}

// A loop that uses the neighbour of a watched global variable stays in translated code.
func TestGlobalBesideBreakpoint(t *testing.T) {
	code, err := codemem.New(8 << 20)
	if err != nil || !codemem.Supported() {
		t.Skip("nothing is translated on this host")
	}
	defer code.Close()
	const watched = hosttest.MemoryAt + 0x800
	increment := func(b []byte, at int64) []byte { // inc dword [rip+…]
		return binary.LittleEndian.AppendUint32(append(b, 0xff, 0x05), uint32(at-hosttest.CodeAt-int64(len(b))-6))
	}
	g := watching(t, watched, increment(append(increment(nil, watched+4), 0xff, 0xce, 0x75, 0xf6), watched)) // dec esi; jnz
	g.Translate(code.RW, code.RX())
	g.r[isa.RSI] = 3000
	g.Run(0, 100)
	g.Run(100, 10000)
	if steps := g.System.Stats().Translated.Steps; g.dr[6]&dr6Hits != 4 || g.r[isa.RSI] != 0 || steps > 0 && steps < 8000 {
		t.Errorf("DR6 is %#x with %d rounds left, after %d translated steps", g.dr[6], g.r[isa.RSI], steps)
	}
}

// A repeated move hits a breakpoint exactly if one of its bytes is watched, in both directions and for both operands.
func TestStringBesideBreakpoint(t *testing.T) {
	const watched, elements = hosttest.MemoryAt + 0x800, 8
	for _, reg := range []int{isa.RSI, isa.RDI} {
		for _, down := range []bool{false, true} {
			for first := uint64(watched - 4*elements - 2); first < watched+6; first++ {
				g := watching(t, watched, []byte{0xf3, 0xa5, 0xf4}) // rep movsd; hlt
				g.r[isa.RSI], g.r[isa.RDI], g.r[isa.RCX] = watched+0x400, watched+0x400, elements
				if g.r[reg] = first; down {
					g.r[reg], g.flags = first+4*(elements-1), g.flags|flagDF
				}
				g.Run(0, 10)
				if hit := g.dr[6]&dr6Hits != 0; hit != (first < watched+4 && first+4*elements > watched) || g.r[isa.RCX] != 0 {
					t.Errorf("register %d from %#x, downward %v: the hit is %v", reg, first, down, hit)
				}
			}
		}
	}
}
