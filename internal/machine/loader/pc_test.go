// SPDX-License-Identifier: Apache-2.0

package loader

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"strings"
	"testing"

	"tandem/internal/machine/core"
	"tandem/internal/machine/x86/pc/layout"
)

// vmlinuz is a bzImage with one sector of setup and a kernel of n bytes, which wants to be
// at 16 MiB with 4 MiB of room.
func vmlinuz(n int) []byte {
	b := make([]byte, 2*sector+n)
	b[setupSectors], b[setupJump] = 1, 0x66
	copy(b[setupMagic:], "HdrS")
	binary.LittleEndian.PutUint16(b[setupVersion:], 0x20f)
	b[setupXLoad] = xloadKernel64
	binary.LittleEndian.PutUint64(b[setupPreferred:], 16*mib)
	binary.LittleEndian.PutUint32(b[setupInitSize:], 4*mib)
	for i := range n {
		b[2*sector+i] = 0x90
	}
	return b
}

// A kernel lies where it wants to be, with its header in boot_params, and the initrd at the
// end of what it can reach.
func TestPC(t *testing.T) {
	initrd := make([]byte, 5000)
	for _, c := range []struct {
		ram, initrd uint64
	}{{64 * mib, 64*mib - 8192}, {8 << 30, 2<<30 - 8192}} {
		b, err := PC(c.ram, vmlinuz(100), initrd)
		if err != nil {
			t.Fatal(err)
		}
		params, kernel := b.Segments[0], b.Segments[1]
		if b.Entry != 16*mib+0x200 || kernel.Addr != 16*mib || len(kernel.Data) != 100 || kernel.Data[0] != 0x90 {
			t.Errorf("entry %#x, %d bytes of kernel at %#x", b.Entry, len(kernel.Data), kernel.Addr)
		}
		if params.Addr != layout.BootParams || string(params.Data[setupMagic:setupMagic+4]) != "HdrS" || !bytes.Equal(params.Data[:setupSectors], make([]byte, setupSectors)) {
			t.Errorf("boot_params at %#x begin with %x", params.Addr, params.Data[:setupMagic+4])
		}
		if b.InitrdStart != c.initrd || b.InitrdEnd != c.initrd+5000 || b.Segments[2].Addr != c.initrd {
			t.Errorf("with %d MiB the initrd is at %#x to %#x", c.ram/mib, b.InitrdStart, b.InitrdEnd)
		}
	}
}

// A kernel that has been unpacked starts where it says.
func TestVmlinux(t *testing.T) {
	file := program64(t, elf.ET_EXEC, 16*mib, []byte("code"))
	if _, err := PC(memory, file, nil); err == nil || !strings.Contains(err.Error(), "x86-64") {
		t.Errorf("a program for RISC-V is taken: %v", err)
	}
	binary.LittleEndian.PutUint16(file[18:], uint16(elf.EM_X86_64))
	b, err := PC(memory, file, nil)
	if err != nil || b.Entry != 16*mib || len(b.Segments) != 2 {
		t.Errorf("entry %#x, %d segments: %v", b.Entry, len(b.Segments), err)
	}
	if _, err := Kernel(memory, file, nil); err == nil {
		t.Error("a PC's kernel is taken for RISC-V")
	}
}

// What is no kernel for a PC is refused by its name, with what to do.
func TestPCRefused(t *testing.T) {
	change := func(at int, v ...byte) []byte {
		b := vmlinuz(100)
		copy(b[at:], v)
		return b
	}
	for _, c := range []struct {
		name   string
		kernel []byte
		says   string
	}{
		{"nothing", nil, "not a Linux kernel for amd64"},
		{"text", []byte("#!/bin/sh\n"), "not a Linux kernel for amd64"},
		{"RISC-V Image", linux(4096, 2*mib, 3*mib), "riscv64"},
		{"gzip", []byte{0x1f, 0x8b, 8}, "unpack"},
		{"32 bits", change(setupXLoad, 0), "32-bit"},
		{"old", change(setupVersion, 0x0a, 0x02), "too old: it uses version 2.10"},
		{"cut short", vmlinuz(100)[:2*sector], "damaged"},
		{"half", change(setupSize, 7), "truncated: it has 1124 bytes of 1136"},
		{"damaged", change(setupPreferred+4, 1), "damaged"},
		{"too large", change(setupInitSize, 0, 0, 0, 4), "--memory"},
	} {
		if _, err := PC(memory, c.kernel, nil); err == nil || !strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	if _, err := PC(20*mib+1, vmlinuz(100), make([]byte, mib)); err == nil || !strings.Contains(err.Error(), "22 MiB") {
		t.Errorf("without room for the initrd: %v", err)
	}
	if _, err := Kernel(memory, vmlinuz(100), nil); err == nil || !strings.Contains(err.Error(), "amd64") {
		t.Errorf("a PC's kernel as a RISC-V one: %v", err)
	}
	if _, err := Firmware(memory, vmlinuz(100), nil, nil); err == nil || !strings.Contains(err.Error(), "--kernel") {
		t.Errorf("a PC's kernel as firmware: %v", err)
	}
	i386 := program64(t, elf.ET_EXEC, 16*mib, []byte("code"))
	binary.LittleEndian.PutUint16(i386[elfMachine:], uint16(elf.EM_386))
	if _, _, err := Linux(memory, i386, nil); err == nil || !strings.Contains(err.Error(), "i386") {
		t.Errorf("a kernel for i386: %v", err)
	}
}

// FuzzPC: no file makes the loader panic or reach outside memory.
func FuzzPC(f *testing.F) {
	f.Add(vmlinuz(100), []byte("initrd"))
	f.Fuzz(func(t *testing.T, kernel, initrd []byte) {
		b, err := PC(memory, kernel, initrd)
		for _, s := range b.Segments {
			if err == nil && s.Addr+uint64(len(s.Data)) > memory {
				t.Errorf("%d bytes at %#x", len(s.Data), s.Addr)
			}
		}
	})
}

// The file says which guest it is for.
func TestLinux(t *testing.T) {
	file := program64(t, elf.ET_EXEC, 16*mib, []byte("code"))
	binary.LittleEndian.PutUint16(file[18:], uint16(elf.EM_X86_64))
	for _, c := range []struct {
		kernel []byte
		want   core.Arch
	}{{linux(4096, 2*mib, 3*mib), core.RISCV64}, {vmlinuz(100), core.AMD64}, {file, core.AMD64}} {
		if arch, _, err := Linux(memory, c.kernel, nil); arch != c.want || err != nil {
			t.Errorf("a kernel for %v is taken for %v: %v", c.want, arch, err)
		}
	}
	for _, bad := range [][]byte{nil, []byte("text"), file[:19]} {
		if _, _, err := Linux(memory, bad, nil); err == nil {
			t.Errorf("%d bytes were taken", len(bad))
		}
	}
}
