// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"encoding/binary"
	"testing"

	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/hosttest"
	"tandem/internal/machine/x86/isa"
)

// A single step ends with an instruction that began with TF set, but not with MOV SS, and with
// SYSCALL and SYSRET if they leave TF set.
func TestSingleStep(t *testing.T) {
	g := newGuest(t)
	for _, c := range []struct {
		name  string
		code  []byte
		flags uint64 // before
		mask  uint64 // FMASK
		r11   uint64
		steps uint64
		want  bool
	}{
		{"nop", []byte{0x90}, flagTF, 0, 0, 1, true},
		{"mov ss", []byte{0x8e, 0xd0, 0x90}, flagTF, 0, 0, 1, false},
		{"behind mov ss", []byte{0x8e, 0xd0, 0x90}, flagTF, 0, 0, 2, true},
		{"syscall clears TF", []byte{0x0f, 0x05}, flagTF, flagTF, 0, 1, false},
		{"syscall leaves TF", []byte{0x0f, 0x05}, flagTF, 0, 0, 1, true},
		{"sysret sets TF", []byte{0x48, 0x0f, 0x07}, 0, 0, flagTF, 1, true},
		{"sysret clears TF", []byte{0x48, 0x0f, 0x07}, flagTF, 0, 0, 1, false},
	} {
		g.Start64(hosttest.CodeAt, 0, tables)
		g.efer |= eferSCE
		g.place(hosttest.CodeAt, c.code)
		g.flags |= c.flags
		g.msr.fmask, g.r[isa.R11] = c.mask, c.r11
		g.Run(0, c.steps)
		if g.debugTrap != c.want {
			t.Errorf("%s: #DB is due: %v, want %v", c.name, g.debugTrap, c.want)
		}
	}
}

// What is wrong with an address or a target is found before anything changes.
func TestRefused(t *testing.T) {
	const beyond = 1 << 47 // no canonical address
	g := newGuest(t)
	operand := make([]byte, 48)
	le := binary.LittleEndian
	le.PutUint64(operand, beyond)
	le.PutUint64(operand[16:], 1)                        // INVPCID: a PCID
	le.PutUint64(operand[32:], 0x0000_8900_0000_0067)    // a TSS
	le.PutUint64(operand[40:], 0xffff_ffff&(beyond>>32)) // with a base beyond
	g.place(hosttest.MemoryAt, operand)
	g.gdt = table{hosttest.MemoryAt, 47}
	g.r[isa.RSI], g.r[isa.RSP] = hosttest.MemoryAt, hosttest.MemoryAt
	g.r[isa.RAX] = 32 // a selector
	before := g.r
	for name, code := range map[string][]byte{
		"jmp [rsi]":             {0xff, 0x26},
		"call [rsi]":            {0xff, 0x16},
		"ret":                   {0xc3},
		"ltr ax":                {0x0f, 0x00, 0xd8},
		"invpcid rcx, [rsi+16]": {0x66, 0x0f, 0x38, 0x82, 0x4e, 0x10},
	} {
		if n, vector := g.one(code...); n != faulted || vector != vectorGP {
			t.Errorf("%s: exception %d, want #GP", name, vector)
		}
		if g.r != before {
			t.Errorf("%s changed a register", name)
		}
	}
	if n, _ := g.one(0x0f, 0x01, 0xd9); n != goOn || int64(g.r[isa.RAX]) != -1000 {
		t.Errorf("vmmcall answers %d", int64(g.r[isa.RAX]))
	}
}

// CPUID shows the local APIC only while it is enabled.
func TestAPICBit(t *testing.T) {
	g := newGuest(t)
	for _, enabled := range []bool{true, false} {
		g.r[isa.RAX] = 1
		g.one(0x0f, 0xa2)
		if has := g.r[isa.RDX]>>9&1 != 0; has != enabled {
			t.Errorf("CPUID has an APIC: %v, want %v", has, enabled)
		}
		g.r[isa.RAX], g.r[isa.RCX], g.r[isa.RDX] = 0xfee0_0100, 0x1b, 0
		g.one(0x0f, 0x30) // wrmsr
	}
}

// An address that isn't canonical is a stack fault where RSP or RBP is its base.
func TestNotCanonical(t *testing.T) {
	for vector, code := range map[uint64][]byte{
		vectorSS: {0x48, 0x8b, 0x04, 0x0c}, // mov rax, [rsp+rcx]
		vectorGP: {0x48, 0x8b, 0x04, 0x0e}, // mov rax, [rsi+rcx]
	} {
		g := newGuest(t)
		g.handle(vector)
		g.place(hosttest.CodeAt, code)
		g.r[isa.RSP], g.r[isa.RCX] = hosttest.MemoryAt+0x1000, 1<<47
		if g.Run(0, 1); g.rip != hosttest.MemoryAt+0x1f00 {
			t.Errorf("%x does not raise %d: rip is %#x", code, vector, g.rip)
		}
	}
}

// The time-stamp counter goes on with each step: programs divide by the difference of two readings. In older machines it
// stood for a tick.
func TestTSC(t *testing.T) {
	g := newGuest(t)
	for older, want := range map[bool]uint64{false: 2 * apic.TSCPerTick / 10, true: 0} {
		g.sys.Quirks.CoarseTSC = older
		g.begin()
		g.place(hosttest.CodeAt, []byte{0x0f, 0x31, 0x89, 0xc3, 0x0f, 0x31, 0xf4}) // rdtsc; mov ebx, eax; rdtsc; hlt
		if g.Run(20, 3); g.r[isa.RAX]-g.r[isa.RBX] != want {
			t.Errorf("older %v: %d, then %d", older, g.r[isa.RBX], g.r[isa.RAX])
		}
	}
}

// Each state of CR0.TS has a context of its own, so that a kernel that changes it at every switch of threads keeps its jump caches.
func TestTaskSwitchedKeepsContexts(t *testing.T) {
	g := newGuest(t)
	usual := g.ctx
	g.r[isa.RAX] = g.cr0 | cr0TS
	g.one(0x0f, 0x22, 0xc0) // mov cr0, rax
	switched := g.ctx
	g.one(0x0f, 0x06) // clts
	if switched == usual || g.ctx != usual {
		t.Errorf("the contexts are %p, %p with CR0.TS, and %p after CLTS", usual, switched, g.ctx)
	}
}
