// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"tandem/internal/machine/state"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/isa"
)

// Where the kernels of these tests have what.
const (
	kernelText = 0xffff_8000_0040_0000
	kernelArea = kernelText + 0x10_0000 // pages 0 and 1 are neighbours in RAM, 2 is elsewhere, 3 is missing
	kernelSS   = 0x18
	kernelData = 0x00cf_9300_0000_ffff
)

var (
	xsaveRBX  = []byte{0x48, 0x0f, 0xae, 0x23} // xsave64 [rbx]
	xrstorRSI = []byte{0x48, 0x0f, 0xae, 0x2e} // xrstor64 [rsi]
	iretq     = []byte{0x48, 0xcf}
	wrmsrCode = []byte{0x0f, 0x30}
)

// kernelPair is two guests in a kernel that lies in the upper half. The second has the trace JIT.
type kernelPair struct{ pair }

func newKernelPair(t *testing.T, code ...[]byte) *kernelPair {
	room := roomForCode(t)
	stay := func(maker, uint64) []byte { return []byte{0xeb, 0xfe} } // for where the handlers of exceptions go
	p := &kernelPair{pair{t: t, a: newFEX(t).programOf(t, 3, stay), b: newFEX(t).programOf(t, 3, stay)}}
	p.b.translate(room.RW, room.RX())
	p.both(func(g *fexGuest) {
		g.local.WriteMSR(apic.MSRDeadline, 0)
		g.mxcsr = 0x1f80
		g.put(fexGDT+kernelSS, kernelData)
		g.written = append(g.written, g.place(kernelArea), g.place(kernelArea+page))
		g.bytes(kernelText, append(slices.Concat(code...), 0xeb, 0xfe))
		g.written = append(g.written, g.place(kernelArea+2*page), g.leaf(kernelArea)&^(page-1))
		g.rip, g.r[isa.RSP] = kernelText, lockStack+page
	})
	return p
}

// put stores quadwords at a virtual address.
func (g *fexGuest) put(va uint64, words ...uint64) {
	for i, w := range words {
		g.bytes(va+8*uint64(i), binary.LittleEndian.AppendUint64(nil, w))
	}
}

// run is pair.run that also compares the local APICs.
func (p *kernelPair) run(n uint64) {
	p.t.Helper()
	p.pair.run(n)
	a, b := state.Hasher(), state.Hasher()
	p.a.local.State(a)
	p.b.local.State(b)
	if a.Sum() != b.Sum() {
		p.t.Fatalf("at step %d the local APICs differ", p.step)
	}
}

// again runs the kernel's code from its start, after a change to both guests. It returns how often the second
// guest left an operation to the interpreter.
func (p *kernelPair) again(op isa.Op, change func(*fexGuest)) (interpreted uint64) {
	p.t.Helper()
	p.both(func(g *fexGuest) {
		g.rip, g.r[isa.RSP] = kernelText, lockStack+page
		change(g)
	})
	before := p.b.sys.engine.singles[op]
	p.run(100)
	return p.b.sys.engine.singles[op] - before
}

// A kernel that saves and restores vector state, takes timer interrupts, acknowledges them, sets the timer
// again and returns leaves none of that to the interpreter.
func TestKernelPathsStayTranslated(t *testing.T) {
	loop := slices.Concat(movImm(isa.RAX, 7), xsaveRBX, []byte{0xc5, 0xfd, 0xd4, 0xc1}, xrstorRSI) // vpaddq ymm0, ymm0, ymm1
	p := newKernelPair(t, loop, []byte{0xeb, byte(-len(loop) - 2)})
	p.both(func(g *fexGuest) {
		g.bytes(lockCounter+0x100, slices.Concat(
			[]byte{0x50, 0x51, 0x52, 0x31, 0xc0, 0x31, 0xd2}, // push rax, rcx, rdx; xor eax, eax; xor edx, edx
			absolute(0xb9)(0x80b), wrmsrCode,                 // the EOI
			[]byte{0x0f, 0x31}, absolute(0x05)(9000), absolute(0xb9)(apic.MSRDeadline), wrmsrCode, // rdtsc; add eax, 9000
			[]byte{0x5a, 0x59, 0x58}, iretq))
		g.r[isa.RBX], g.r[isa.RSI], g.r[isa.RDX] = kernelArea+page-64, kernelArea+page-64, 0
		g.loadSegment(isa.SS, kernelSS)
		g.local.WriteMSR(apic.MSRDeadline, 3000)
	})
	for range 10 {
		p.run(500)
	}
	singles, before := p.b.sys.Singles(), p.b.sys.Stats()
	const runs = 100
	for range runs {
		p.run(500)
	}
	after := p.b.sys.Stats()
	if now := p.b.sys.Singles(); !slices.Equal(now, singles) {
		t.Errorf("left to the interpreter: %v, and before: %v", now, singles)
	}
	// The end of a run and an interrupt are the only reasons to exit.
	interrupts, exits := after.Interrupts-before.Interrupts, after.Translated.Entries-before.Translated.Entries
	if interrupts < runs/2 || exits > runs+interrupts+10 {
		t.Errorf("%d exits in %d runs with %d interrupts", exits, runs, interrupts)
	}
}

// pathCase is a change to a guest that is about to take a fast path, and whether the path must be refused.
type pathCase struct {
	name    string
	refused bool
	change  func(*fexGuest)
}

// testPath warms up the code for an operation with the usual state, and then runs it once with each change.
func testPath(t *testing.T, op isa.Op, code []byte, usual func(*fexGuest), cases []pathCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			p := newKernelPair(t, code)
			for range 3 {
				p.again(op, usual)
			}
			if n := p.again(op, func(g *fexGuest) { usual(g); c.change(g) }); c.refused != (n > 0) {
				t.Errorf("the interpreter executed %v %d times", op, n)
			}
		})
	}
}

// randomArea returns an area that XRSTOR's fast path accepts.
func randomArea(seed uint64) []byte {
	r, b := rand.New(rand.NewPCG(seed, 5)), make([]byte, xsaveSize)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	b[0] |= 0x3f  // all x87 exceptions are masked
	b[3] &^= 0x38 // the top of the stack is 0
	binary.LittleEndian.PutUint32(b[24:], r.Uint32()&0xffff|0x1f80)
	clear(b[512:536])
	b[512] = xcr0Known
	return b
}

// areaCases are the cases that XSAVE and XRSTOR share. The area's address is in a register.
func areaCases(register uint8) []pathCase {
	at := func(va uint64) func(*fexGuest) { return func(g *fexGuest) { g.r[register] = va } }
	x87 := func(off int, v byte) func(*fexGuest) {
		return func(g *fexGuest) {
			b := randomArea(9)
			b[off] = v
			g.x87.getLegacy(b)
		}
	}
	return []pathCase{
		{"usual", false, func(*fexGuest) {}},
		{"more components than XCR0 has", false, func(g *fexGuest) { g.r[isa.RAX], g.r[isa.RDX] = ^uint64(0), ^uint64(0) }},
		{"two neighbouring pages", false, at(kernelArea + page - 512)},
		{"two distant pages", true, at(kernelArea + 2*page - 512)},
		{"the second page is missing", true, at(kernelArea + 3*page - 768)},
		{"misaligned", true, at(kernelArea + 32)},
		{"not canonical", true, at(1 << 60)},
		{"without AVX", true, func(g *fexGuest) { g.r[isa.RAX] = 3 }},
		{"without x87", true, func(g *fexGuest) { g.r[isa.RAX] = 6 }},
		{"XCR0 without AVX", true, func(g *fexGuest) { g.xcr0 = 3 }},
		{"CR0.TS", true, func(g *fexGuest) { g.cr0 |= cr0TS }},
		{"an SSE exception is unmasked", true, func(g *fexGuest) { g.mxcsr = 0x1f80 &^ (1 << 9) }},
		{"an x87 exception is unmasked", true, x87(0, 0x3e)},
		{"the x87 stack is in use", true, x87(3, 0x28)},
	}
}

// touchArea loads the three pages of the area into the TLB for loads and stores, as accesses by the kernel would.
func touchArea(g *fexGuest) {
	for i := range uint64(3) {
		g.CPU.translate(kernelArea+i*page, store)
	}
}

// XSAVE writes the same bytes in translated code, and leaves unusual cases to the interpreter.
func TestTranslatedXSAVE(t *testing.T) {
	usual := func(g *fexGuest) {
		g.bytes(kernelArea, slices.Repeat([]byte{0xa8}, xsaveSize))
		g.x87.getLegacy(randomArea(1))
		g.mxcsr, g.r[isa.RAX], g.r[isa.RBX] = 0xffa5, 7, kernelArea
		touchArea(g)
	}
	testPath(t, isa.XSAVE, xsaveRBX, usual, append(areaCases(isa.RBX),
		pathCase{"read-only", true, func(g *fexGuest) { g.store(g.leaf(kernelArea), g.load(g.leaf(kernelArea))&^pteWrite) }},
		pathCase{"over its own code", true, func(g *fexGuest) { g.r[isa.RBX] = kernelText + 1024 }}))
	testPath(t, isa.XSAVEOPT, xsaveoptRBX, usual, areaCases(isa.RBX))
	testPath(t, isa.XSAVE, slices.Concat([]byte{0xd9, 0xe8, 0xdd, 0xd8}, xsaveRBX), usual, // fld1; fstp st0
		[]pathCase{{"the x87 state is in the host's FPU", true, func(*fexGuest) {}}})
}

// XRSTOR loads the same state in translated code, and leaves bad and unusual areas to the interpreter.
func TestTranslatedXRSTOR(t *testing.T) {
	seed := map[*fexGuest]uint64{}
	usual := func(g *fexGuest) {
		seed[g]++
		for _, off := range [...]uint64{0, page - 512, 2*page - 512} {
			g.bytes(kernelArea+off, randomArea(seed[g]))
		}
		g.bytes(kernelArea+3*page-768, randomArea(0)[:768])
		g.r[isa.RAX], g.r[isa.RSI] = 7, kernelArea
		touchArea(g)
	}
	poke := func(off uint64, b ...byte) func(*fexGuest) { return func(g *fexGuest) { g.bytes(kernelArea+off, b) } }
	testPath(t, isa.XRSTOR, xrstorRSI, usual, append(areaCases(isa.RSI), []pathCase{
		{"upper halves of 0", false, poke(576, make([]byte, 256)...)},
		{"only the last upper half is in use", false, poke(576, make([]byte, 255)...)},
		{"a component is missing", true, poke(512, 3)},
		{"an unknown component", true, poke(519, 0x40)},
		{"the compacted format", true, poke(527, 0x80)},
		{"a reserved byte in the header", true, poke(535, 1)},
		{"a reserved bit in MXCSR", true, poke(26, 2)},
		{"it unmasks an SSE exception", true, poke(24, 0)},
		{"it unmasks an x87 exception", true, poke(0, 0x1f)},
		{"it moves the top of the x87 stack", true, poke(3, 0x08)},
	}...))
	after := []byte{0xd9, 0xbe, 0, 4, 0, 0, 0xd9, 0xe8, 0xdd, 0xd8} // fnstcw [rsi+1024]; fld1; fstp st0
	testPath(t, isa.XRSTOR, slices.Concat(xrstorRSI, after), usual, []pathCase{{"then x87 code", false, func(*fexGuest) {}}})
}

// IRET within the kernel is translated for the usual segments, and for no others.
func TestTranslatedKernelIRET(t *testing.T) {
	const frame = lockStack + page
	usual := func(g *fexGuest) {
		g.put(frame, kernelText+2, 0x10, flagIF|flagDF|flagRF|0x8d7, lockStack+8, kernelSS)
		g.setFlags(fixedFlag)
	}
	slot := func(i, v uint64) func(*fexGuest) { return func(g *fexGuest) { g.put(frame+8*i, v) } }
	descriptor := func(d uint64) func(*fexGuest) { return func(g *fexGuest) { g.put(fexGDT+kernelSS, d) } }
	testPath(t, isa.IRET, iretq, usual, []pathCase{
		{"usual", false, func(*fexGuest) {}},
		{"to a null SS", false, slot(4, 0)},
		{"from a null SS", false, func(g *fexGuest) { g.loadSegment(isa.SS, 0) }},
		{"bits above the selector", false, slot(4, 1<<40|kernelSS)},
		{"a null SS of ring 3", true, slot(4, 3)},
		{"an SS of ring 3", true, slot(4, userData)},
		{"an SS in the LDT", true, slot(4, kernelSS|4)},
		{"an SS beyond the GDT", true, func(g *fexGuest) { g.gdt.limit = kernelSS + 6 }},
		{"SS is code", true, slot(4, 0x10)},
		{"SS is not present", true, descriptor(kernelData &^ (1 << 47))},
		{"SS is not accessed yet", true, descriptor(kernelData &^ (1 << 40))},
		{"SS has a base", true, descriptor(kernelData | 1<<16)},
		{"a null CS with code in the first descriptor", true, func(g *fexGuest) { g.put(fexGDT, 0x00af_9b00_0000_ffff); slot(1, 0)(g) }},
		{"RIP is not canonical", true, slot(0, 1<<62)},
		{"it sets AC", true, slot(2, flagAC|fixedFlag)},
		{"an interrupt is pending", true, func(g *fexGuest) { g.local.WriteMSR(0x83f, timerVector) }},
	})
}

// An EOI or a deadline is written in translated code only if nothing follows from it at once.
func TestTranslatedAPICWrites(t *testing.T) {
	code := slices.Concat(wrmsrCode, []byte{0xfb, 0x90, 0x90, 0xfa}) // sti; nop; nop; cli
	msr := func(n uint32, v uint64) func(*fexGuest) { return func(g *fexGuest) { g.local.WriteMSR(n, v) } }
	value := func(rax, rdx uint64) func(*fexGuest) {
		return func(g *fexGuest) { g.r[isa.RAX], g.r[isa.RDX] = rax, rdx }
	}
	soon := func(g *fexGuest) uint64 { return g.tsc() + 300 }
	eoi := func(g *fexGuest) {
		g.local.Accept(0x50)
		g.setFlags(fixedFlag)
		g.r[isa.RCX], g.r[isa.RAX], g.r[isa.RDX] = 0x80b, 0, 0
	}
	testPath(t, isa.WRMSR, code, eoi, []pathCase{
		{"usual", false, func(*fexGuest) {}},
		{"the upper halves are ignored", false, func(g *fexGuest) { value(1<<32, 1<<32)(g); g.r[isa.RCX] |= 1 << 32 }},
		{"nested interrupts", false, func(g *fexGuest) { g.local.Accept(0x60) }},
		{"a lower interrupt waits", false, func(g *fexGuest) { msr(0x83f, timerVector)(g); g.bytes(lockCounter+0x100, []byte{0xeb, 0xfe}) }},
		{"interrupts are enabled", true, func(g *fexGuest) { msr(0x83f, timerVector)(g); g.flags |= flagIF }},
		{"EAX is not 0", true, value(1, 0)},
		{"EDX is not 0", true, value(0, 1)},
		{"nothing is in service", true, msr(0x80b, 0)},
		{"level-triggered", true, func(g *fexGuest) {
			g.apics.Send(apic.Message{Vector: 0x50, Level: true})
			g.local.Accept(0x50)
		}},
		{"the timer has run out", true, msr(apic.MSRDeadline, 1)},
		{"a masked timer runs", true, func(g *fexGuest) { msr(0x832, 2<<17|1<<16|timerVector)(g); msr(apic.MSRDeadline, soon(g))(g) }},
		{"the APIC is off", true, msr(apic.MSRBase, 0xfee0_0100)},
		{"another MSR", true, func(g *fexGuest) { g.r[isa.RCX] = 0x808 }},
	})
	testPath(t, isa.WRMSR, slices.Concat(wrmsrCode, wrmsrCode), eoi, []pathCase{{"twice", true, func(g *fexGuest) { g.local.Accept(0x60) }}})
	deadline := func(g *fexGuest) { g.r[isa.RCX], g.r[isa.RAX], g.r[isa.RDX] = apic.MSRDeadline, 5, 1 }
	testPath(t, isa.WRMSR, wrmsrCode, deadline, []pathCase{
		{"a deadline after the run", false, func(*fexGuest) {}},
		{"a deadline within the run", true, func(g *fexGuest) { value(soon(g), 0)(g) }},
		{"a deadline in the past", true, value(1, 0)},
		{"a deadline of 0", true, value(0, 0)},
		{"the timer is periodic", true, msr(0x832, 1<<17|timerVector)},
	})
}

// CR8 is read in translated code, and written there unless that lets an interrupt in.
func TestTranslatedPriority(t *testing.T) {
	code := []byte{0x44, 0x0f, 0x20, 0xc3, 0x44, 0x0f, 0x22, 0xc0, 0x45, 0x0f, 0x20, 0xc1, 0x90} // mov rbx, cr8; mov cr8, rax; mov r9, cr8
	usual := func(g *fexGuest) {
		g.local.SetTPR(9)
		g.r[isa.RAX] = 4
		g.setFlags(flagIF)
		g.bytes(lockCounter+0x100, []byte{0xeb, 0xfe}) // the timer's handler
	}
	lowered := func(msr uint32, v, priority uint64) func(*fexGuest) {
		return func(g *fexGuest) { g.local.WriteMSR(msr, v); g.r[isa.RAX] = priority }
	}
	testPath(t, isa.MOVCR, code, usual, []pathCase{
		{"usual", false, func(*fexGuest) {}},
		{"a request stays masked", false, lowered(0x83f, timerVector, 4)},
		{"a request is let in", true, lowered(0x83f, timerVector, 3)},
		{"the timer has run out", true, lowered(apic.MSRDeadline, 1, 3)},
		{"the value is too large", true, func(g *fexGuest) { g.r[isa.RAX] = 1<<32 | 4 }},
	})
}
