// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"context"
	byteorder "encoding/binary"
	"encoding/hex"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
)

// When VMRUN injects an interrupt, QEMU 10.0 and 11.1 deliver it and also leave its vector in exception_index. If QEMU
// stops the processor before the next VM exit, as it does for each timer when it counts instructions, the interrupt is
// delivered again, even with interrupts disabled. Linux then waits for ever for a lock that its first handler holds.

// beforeVectorStore precedes the store to exception_index in Debian's builds of helper_vmrun: movzx esi, r12b; mov [rbx+N], r13d.
const beforeVectorStore = "\x41\x0f\xb6\xf4\x44\x89\xab"

// vectorStore matches the next 12 bytes in hexadecimal: N, the store (mov [rbx-M], esi), and the opcode that follows it.
var vectorStore = regexp.MustCompile(`^....0000` + `89b3....ffff` + `c783`)

// patchedQEMU returns the command for a copy of an unpacked QEMU without that store. Other builds are copied unchanged.
func (b *KVMHost) patchedQEMU(dir string) []string {
	b.T.Helper()
	command := unpackedProgram(dir, "qemu-system-x86_64")
	program, err := os.ReadFile(command[len(command)-1])
	b.Must(err)
	for _, code := range bytes.Split(program, []byte(beforeVectorStore))[1:] {
		if vectorStore.MatchString(hex.EncodeToString(code[:min(12, len(code))])) {
			copy(code[4:], "\x66\x0f\x1f\x44\x00\x00") // a nop of six bytes; code shares its memory with program
		}
	}
	patched := filepath.Join(b.T.TempDir(), "qemu-system-x86_64")
	b.Must(os.WriteFile(patched, program, 0o644))
	return append(command[:len(command)-1], patched, "-L", dir)
}

const injections = 50_000

// injectingROM returns firmware that injects interrupts into a guest in real mode, and prints how often its handler has run.
// The VMCB is at 0x1000.
func injectingROM() []byte {
	rom := make([]byte, 64<<10)
	copy(rom, ""+
		"\x46\xb9\x32\x00\xe2\xfe\x0f\x01\xd9"+ // handler: inc si; mov cx, 50; loop $; vmmcall
		"\x66\xc7\x06\x80\x00\x00\x00\x00\xf0"+ // start: point vector 32 at the handler
		"\xc6\x06\x10\x10\x03"+ // intercept VMRUN and VMMCALL
		"\xc6\x06\x58\x10\x01"+ // set the guest's ASID,
		"\xc6\x06\x84\x14\xff"+ // the limit of its IDT,
		"\xc6\x06\xd1\x14\x10"+ // and its EFER.SVME
		"\xb8\x01\x00\x0f\x01\xf0"+ // enter protected mode
		"\x66\xb9\x80\x00\x00\xc0\x0f\x32\x80\xcc\x10\x0f\x30"+ // set EFER.SVME
		"\xbf"+string(byteorder.LittleEndian.AppendUint16(nil, injections))+ // mov di, injections
		"\x66\xc7\x06\xa8\x10\x20\x00\x00\x80"+ // again: put vector 32 into EVENTINJ
		"\xc7\x06\xd8\x15\x00\x80"+ // reset the guest's stack
		"\xb8\x00\x10\x0f\x01\xd8"+ // mov ax, 0x1000; vmrun
		"\x4f\x75\xe8"+ // dec di; jnz again
		"\x89\xf0\xe6\xe9\x88\xe0\xe6\xe9"+ // write si to the debug console
		"\xb0\xfe\xe6\x64\xf4") // reset the machine
	copy(rom[0xfff0:], "\xe9\x16\x00") // jmp start
	return rom
}

// checkInterrupts fails the test if a QEMU repeats injected interrupts, because a guest in the bed could hang for hours.
func (b *KVMHost) checkInterrupts(qemu []string) {
	t := b.T
	t.Helper()
	rom := filepath.Join(t.TempDir(), "rom")
	b.Must(os.WriteFile(rom, injectingROM(), 0o644))
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, qemu[0], slices.Concat(qemu[1:],
		[]string{"-icount", "shift=10,sleep=off", "-nodefaults", "-bios", rom, "-debugcon", "stdio"})...)
	cmd.Stderr = t.Output()
	count, err := cmd.Output()
	if err != nil || len(count) != 2 {
		t.Fatalf("QEMU has printed %q instead of a count of interrupts: %v", count, err)
	}
	if n := byteorder.LittleEndian.Uint16(count); n != injections {
		t.Fatalf("this build of QEMU delivers %d interrupts when %d are injected: adapt patchedQEMU to it, or use BED=intel", n, injections)
	}
}
