// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"encoding/binary"
	"slices"
	"testing"

	"tandem/machine/x86/isa"
)

// stack32 returns the top n slots of the stack of a guest in protected mode.
func (g *fexGuest) stack32(n uint64) (slots []uint64) {
	for i := range n {
		slots = append(slots, g.load(g.r[isa.RSP]+4*i)&0xffff_ffff)
	}
	return slots
}

func (g *fexGuest) store32(pa uint64, values ...uint32) {
	for i, v := range values {
		g.sys.RAM.Write(pa+4*uint64(i), binary.LittleEndian.AppendUint32(nil, v))
	}
}

// A call gate takes a program into the kernel with its parameters, and RETF takes it back. Older machines have
// no call gates.
func TestCallGate(t *testing.T) {
	const gate, refused = 0x43, handlers32 + 0x100
	for _, older := range [...]bool{false, true} {
		g := newProtected(t, 0, 0)
		g.sys.Quirks.LinuxOnly = older
		g.store(gdt32+gate&^7, gate32(code0, handlers32, 0xec)|2<<32) // with two parameters
		g.store(idt32+8*vectorGP, gate32(code0, refused, 0x8e))
		g.sys.RAM.Write(lockCode, []byte{0x6a, 1, 0x6a, 2, 0x9a, 0, 0, 0, 0, gate, 0}) // push 1; push 2; call gate:0
		g.sys.RAM.Write(handlers32, []byte{0xca, 8, 0})                                // retf 8
		g.enterRing(3, lockCode)
		if g.Run(0, 3); older {
			if g.rip != refused {
				t.Errorf("an older machine is at %s", g.Describe())
			}
			continue
		}
		want := []uint64{lockCode + 11, code3, 2, 1, lockStack + page - 8, data3}
		if got := g.stack32(6); g.cpl != 0 || g.rip != handlers32 || !slices.Equal(got, want) {
			t.Fatalf("%s has the stack %#x, want %#x", g.Describe(), got, want)
		}
		if g.Run(3, 1); g.cpl != 3 || g.rip != lockCode+11 || g.r[isa.RSP] != lockStack+page {
			t.Errorf("the return leads to %s", g.Describe())
		}
	}
}

// A kernel whose stack is gone handles the double fault in another task, and IRET returns from that task.
func TestDoubleFaultTask(t *testing.T) {
	const rescue, rescueAt, stack = 0x40, tss32 + 0x100, lockStack + 64
	g := newProtected(t, cr0PG, 0)
	g.store(gdt32+rescue, descriptor32(rescueAt, 0x67, attrPresent|typeTSS))
	g.store(idt32+8*vectorPF, gate32(code0, handlers32+0x100, 0x8e))
	g.store(idt32+8*vectorDF, gate32(rescue, 0, 0x85))
	g.store32(tss32+4*tssCR3, roots32)
	g.store32(rescueAt+4*tssCR3, uint32(g.otherRoot32()), handlers32, fixedFlag, 7, 0, 0, 0, stack, 0, 0, 0, data0, code0, data0, data0)
	g.sys.RAM.Write(lockCode, []byte{0x50})   // push eax
	g.sys.RAM.Write(handlers32, []byte{0xcf}) // iret
	g.r[isa.RAX], g.r[isa.RSP] = 5, 1<<30
	g.Run(0, 1)
	if g.seg[tr].sel != rescue || g.rip != handlers32 || g.r[isa.RAX] != 7 || g.r[isa.RSP] != stack-4 ||
		g.cr3 != g.otherRoot32() || g.flags&flagNT == 0 || g.cr0&cr0TS == 0 {
		t.Fatalf("the double fault leads to %s in task %#x", g.Describe(), g.seg[tr].sel)
	}
	g.Run(1, 1)
	if g.seg[tr].sel != task32 || g.rip != lockCode || g.r[isa.RAX] != 5 || g.cr3 != roots32 || g.load(gdt32+rescue)>>32&typeBusy != 0 {
		t.Errorf("the return leads to %s in task %#x", g.Describe(), g.seg[tr].sel)
	}
}

// IRET enters virtual 8086 mode, whose code has the segments of real mode and traps when it disables interrupts.
func TestVM86(t *testing.T) {
	g := newProtected(t, 0, 0)
	g.store(idt32+8*vectorGP, gate32(code0, handlers32, 0x8e))
	g.sys.RAM.Write(lockCode, []byte{0xcf})                                            // iret
	g.sys.RAM.Write(0x8_0010, []byte{0xa1, 2, 0, 0x8e, 0xc0, 0xfa})                    // mov ax, [2]; mov es, ax; cli
	g.store32(g.r[isa.RSP], 0x10, 0x8000, flagVM|fixedFlag, 0x100, 1, 2, 0x9000, 4, 5) // IP, CS, flags, SP, SS, ES, DS, FS, GS
	g.store(0x9_0002, 0x1234)
	g.Run(0, 4)
	want := []uint64{0, 0x15, 0x8000, flagVM | flagRF | fixedFlag, 0x100, 1, 0x1234, 0x9000, 4, 5}
	if got := g.stack32(10); g.inVM86() || g.rip != handlers32 || g.seg[isa.DS] != (segment{}) || !slices.Equal(got, want) {
		t.Errorf("%s has the stack %#x, want %#x", g.Describe(), got, want)
	}
}

// A segment register that protected mode has left null can be used again in real mode.
func TestNullSegmentInRealMode(t *testing.T) {
	g := newProtected(t, 0, 0)
	g.loadSegment(isa.FS, 0)
	g.writeCR0(0)
	g.loadSegment(isa.FS, 0x40)
	if va, ok := g.linear(isa.FS, 0x6c, 4, true); !ok || va != 0x46c {
		t.Errorf("the address is %#x, allowed: %v", va, ok)
	}
}
