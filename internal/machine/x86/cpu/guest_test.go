// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"encoding/binary"
	"testing"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/hosttest"
	"tandem/internal/machine/x86/isa"
)

// A guest is a machine with one processor in 64-bit mode, ring 0. Its memory is that of the
// host's harness at the same addresses, so that one can be compared with the other; the first
// 2 MiB are mapped one to one, with page tables from tables on.
type guest struct {
	*System
	*CPU
}

const (
	tables  = 0x1000
	harness = 0x20_0000 // where the harness's 2 MiB lie in RAM
	ramSize = 0x40_0000
	mapped  = ptePresent | pteWrite | pteUser | pteLarge | pteAccessed | pteDirty
)

// steady is a clock of one tick every ten steps.
type steady struct{}

func (steady) At(s event.Step) event.Ticks { return event.Ticks(s / 10) }
func (steady) StepOf(s event.Step, t event.Ticks) event.Step {
	if t > 1<<60 {
		return ^event.Step(0)
	}
	return max(s, event.Step(t*10))
}
func (steady) Line() (event.Step, event.Ticks, uint64) {
	return 0, 0, (1<<event.RateShift)/10 + 1 // exact for a billion steps
}

func newGuest(tb testing.TB) *guest {
	g := &guest{}
	local := apic.New(1, func() event.Ticks { return g.now() })
	g.System = New(1, Config{Bus: &bus.Bus{}, Ports: &bus.Bus{}, Clock: steady{}, Local: local.Locals, Break: new(bool),
		Wall: func() uint64 { return 1e18 }, RandomKey: func() []byte { return []byte("key") },
		Shutdown: func() { tb.Error("the processor has shut down") }})
	ram := mem.NewAt(mem.Layout{}, make([]byte, ramSize), g.System)
	g.SetRAM(ram)
	g.CPU = g.CPUs[0]
	g.poke(tables, tables+0x1000|7)
	g.poke(tables+0x1000, tables+0x2000|7)
	g.poke(tables+0x2000, mapped)
	g.poke(tables+0x2000+8*(hosttest.CodeAt>>21), harness|mapped)
	g.begin()
	return g
}

// Run executes exactly n steps, if it can.
func (g *guest) Run(s event.Step, n uint64) (used uint64, yield bool) { return g.CPU.Run(s, n, n) }

// begin starts the processor, once more after a test has led it astray.
func (g *guest) begin() {
	g.Start64(hosttest.CodeAt, 0, tables)
	g.cr4 |= cr4FSGSBASE | cr4OSXSAVE | cr4OSFXSR | cr4OSXMM
	g.xcr0 = xcr0Known
	g.changeMode()
}

// poke stores to a physical address.
func (g *guest) poke(pa, v uint64) {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], v)
	g.RAM.Write(pa, b[:])
}

// place puts bytes where the harness has the address va.
func (g *guest) place(va uint64, b []byte) { g.RAM.Write(va&0x1f_ffff+harness, b) }

// memory is the harness's Memory as the guest has it.
func (g *guest) memory() []byte {
	b := make([]byte, hosttest.MemorySize)
	g.RAM.Read(hosttest.MemoryAt&0x1f_ffff+harness, b)
	return b
}

// executeHost runs n instructions of code with the registers of s.
func (g *guest) executeHost(code []byte, n uint64, s *hosttest.State) {
	g.place(hosttest.CodeAt, code)
	copy(g.r[:16], s.GPR[:])
	g.rip = hosttest.CodeAt
	g.setFlags(s.Flags | fixedFlag)
	g.v, g.mxcsr = s.YMM, s.MXCSR
	g.Run(0, n)
	copy(s.GPR[:], g.r[:16])
	s.Flags, s.YMM, s.MXCSR = g.rflags(), g.v, g.mxcsr
}

// The processor counts to a number and stops at the step that it was given.
func TestLoop(t *testing.T) {
	g := newGuest(t)
	g.place(hosttest.CodeAt, []byte{
		0x48, 0xff, 0xc0, // inc rax
		0x48, 0x39, 0xc8, // cmp rax, rcx
		0x75, 0xf8, // jne
		0xf4, // hlt
	})
	g.r[isa.RCX] = 100
	if used, yield := g.Run(0, 50); used != 50 || yield || g.r[isa.RAX] != 17 {
		t.Errorf("after %d steps rax is %d", used, g.r[isa.RAX])
	}
	if used, yield := g.Run(50, 1000); used != 251 || !yield || g.r[isa.RAX] != 100 || g.Waiting() != Halted {
		t.Errorf("after %d more rax is %d, waiting %d", used, g.r[isa.RAX], g.Waiting())
	}
}

func benchmark(b *testing.B, code []byte, setup func(*guest)) {
	g := newGuest(b)
	g.place(hosttest.CodeAt, code)
	if setup != nil {
		setup(g)
	}
	b.ResetTimer()
	g.Run(0, uint64(b.N))
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds()/1e6, "M/s")
}

func BenchmarkLoop(b *testing.B) {
	benchmark(b, []byte{0x48, 0xff, 0xc0, 0x48, 0x39, 0xc8, 0x75, 0xf8}, func(g *guest) { g.r[isa.RCX] = ^uint64(0) })
}

// A mix as compilers make it: loads, stores, arithmetic, a call.
func BenchmarkMix(b *testing.B) {
	benchmark(b, []byte{
		0x48, 0x8b, 0x07, // 1: mov rax, [rdi]
		0x48, 0x01, 0xd0, // add rax, rdx
		0x89, 0x44, 0x24, 0xf0, // mov [rsp-16], eax
		0xe8, 0x07, 0, 0, 0, // call 2
		0x48, 0x83, 0xe9, 0x01, // sub rcx, 1
		0x75, 0xeb, // jne 1
		0xf4,
		0x0f, 0xb6, 0x07, // 2: movzx eax, byte [rdi]
		0x83, 0xe0, 0x0f, // and eax, 15
		0x48, 0x8d, 0x54, 0x02, 0x01, // lea rdx, [rdx+rax+1]
		0x85, 0xc0, // test eax, eax
		0x74, 0x01, // je +1
		0x90,
		0xc3,
	}, func(g *guest) {
		g.r[isa.RCX], g.r[isa.RDI], g.r[isa.RSP] = ^uint64(0), hosttest.MemoryAt, hosttest.MemoryAt+0x1000
	})
}
