// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"debug/elf"
	endian "encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"tandem/internal/base/unpack"
)

// bochsPackages come from Debian 13 instead of the host, so that all hosts run the same emulator.
var bochsPackages = packageSet{name: "bochs", suites: []string{stableSuite}, packages: []string{"bochs", "bochs-term", "bochsbios", "vgabios"}, libraries: true,
	files: regexp.MustCompile(`/(bochs-bin|BIOS-bochs-latest|vgabios\.bin|libbx_.*)$`)}

// bochs returns the bed with VT-x: an Ice Lake with EPT, page-modification logging and AVX-512. Its time always counts
// instructions.
//
// Bochs 3.0 has bugs in posted interrupts and in compacted XSAVE areas, so the bed's kernel uses neither.
func (b *KVMHost) bochs(disk string) emulator {
	b.T.Helper()
	kernel, dir, work := b.kernel(), b.unpack(bochsPackages), b.T.TempDir()
	perSecond := 200_000_000 // instructions; Bochs does not skip idle time, so a higher rate makes each sleep expensive
	if b.icount {
		perSecond = 1_000_000_000
	}
	b.makeBootable(disk, kernel, b.initrd(kernel, "/dev/sda", "ata_piix", "sd_mod", "kvm_intel enable_apicv=0"),
		fmt.Sprintf("%s tsc_early_khz=%d noxsaves clearcpuid=xsavec intel_pstate=disable", bedArguments, perSecond/1000))
	// Bochs lacks IA32_MISC_ENABLE. Without its bit for fast strings the bed's kernel would hide ERMS from the guests.
	settings, msrs := filepath.Join(work, "bochsrc"), filepath.Join(work, "msrs")
	b.Must(os.WriteFile(msrs, []byte("0x1a0 0 00000000 00000001 00000000 00000000 00000000 00000000\n"), 0o644))
	b.Must(os.WriteFile(settings, fmt.Appendf(nil, `cpu: model=corei7_icelake_u, count=%d, ips=%d, msrs=%q, ignore_bad_msrs=1, reset_on_triple_fault=0
clock: sync=none, time0=utc
memory: guest=2048, host=2048
romimage: file=%[4]s/BIOS-bochs-latest, options=fastboot
vgaromimage: file=%[4]s/vgabios.bin
ata0-master: type=disk, mode=flat, path=%s
boot: disk
com1: enabled=1, mode=file, dev=%s
display_library: term
sound: driver=dummy
speaker: enabled=0
info: action=ignore
error: action=ignore
panic: action=fatal
`, b.processors(), perSecond, msrs, dir, disk, bedConsole), 0o644))
	return emulator{command: append(unpackedProgram(dir, "bochs-bin"), "-q", "-f", settings),
		environment: []string{"LTDL_LIBRARY_PATH=" + dir, "TERM=vt100"}, limit: 3 * time.Hour}
}

// makeBootable lets a disk start Linux, because Bochs can't load a kernel by itself. An image of the memory goes behind the
// file system, and a boot sector before it. That jumps to the kernel's entry for Xen's PVH guests, so the kernel need
// not decompress itself.
func (b *KVMHost) makeBootable(disk string, kernel bedKernel, initrd []byte, arguments string) {
	b.T.Helper()
	const base, sector, page = 16 << 20, 512, 4096
	const cylinder = 16 * 63 * sector
	var memory []byte // from base on
	place := func(content []byte) (address uint64) {
		memory = append(memory, make([]byte, -len(memory)&(page-1))...)
		address, memory = base+uint64(len(memory)), append(memory, content...)
		return address
	}
	program, entry := Must(linuxELF(Must(os.ReadFile(kernel.path())))), uint64(0)
	for _, p := range program.Progs {
		switch content := Must(io.ReadAll(p.Open())); p.Type {
		case elf.PT_NOTE:
			entry = max(entry, pvhEntry(content))
		case elf.PT_LOAD:
			memory = append(memory, make([]byte, max(0, int(p.Paddr+p.Memsz-base)-len(memory)))...)
			copy(memory[p.Paddr-base:], content)
		}
	}
	if entry == 0 {
		b.T.Fatalf("%s has no PVH entry", kernel.path())
	}
	place(make([]byte, 2<<20)) // the kernel rounds its end up to a huge page
	// These are hvm_modlist_entry and hvm_start_info of xen/arch-x86/hvm/start_info.h. The boot sector adds the memory map.
	module := place(Must(endian.Append(nil, endian.LittleEndian, [4]uint64{place(initrd), uint64(len(initrd))})))
	start := place(Must(endian.Append(nil, endian.LittleEndian, struct {
		magic, version, flags, modules           uint32
		moduleList, commandLine, rsdp, memoryMap uint64
		memoryMapEntries, _                      uint32
	}{magic: 0x336ec578, version: 1, modules: 1, moduleList: module, commandLine: place([]byte(arguments + "\x00"))})))
	f := Must(os.OpenFile(disk, os.O_RDWR, 0))
	at := Must(f.Stat()).Size()
	symbols := map[string]uint64{"FIRST": uint64(at / sector), "BASE": base, "END": place(nil), "START_INFO": start, "ENTRY": entry}
	Must(f.WriteAt(Must(os.ReadFile(AssembleX86(b.T, "../../lab/testdata/pvhboot.s", symbols, "-Ttext", "0x7c00", "--oformat", "binary")))[:sector], 0))
	Must(f.WriteAt(memory, at))
	b.Must(errors.Join(f.Truncate(((at+int64(len(memory)))/cylinder+2)*cylinder), f.Close())) // the boot sector reads beyond END
}

// linuxELF decompresses the program in a bzImage (Linux, Documentation/arch/x86/boot.rst).
func linuxELF(bzImage []byte) (*elf.File, error) {
	const setupSectors, payloadOffset, payloadLength = 0x1f1, 0x248, 0x24c
	le := endian.LittleEndian
	payload := bzImage[(uint32(bzImage[setupSectors])+1)*512+le.Uint32(bzImage[payloadOffset:]):][:le.Uint32(bzImage[payloadLength:])]
	payload = payload[:len(payload)-4] // without its decompressed size
	plain, err := unpack.Kernel(payload, unpack.Detect(payload))
	program, notELF := elf.NewFile(bytes.NewReader(plain))
	return program, errors.Join(err, notELF)
}

// pvhEntry returns the address in the ELF note XEN_ELFNOTE_PHYS32_ENTRY, or 0.
func pvhEntry(notes []byte) uint64 {
	const header, physicalEntry = 12, 18
	for le := endian.LittleEndian; len(notes) > header; {
		name, value, kind := (le.Uint32(notes)+3)&^3, (le.Uint32(notes[4:])+3)&^3, le.Uint32(notes[8:])
		if kind == physicalEntry && string(notes[header:][:name]) == "Xen\x00" {
			return uint64(le.Uint32(notes[header+name:]))
		}
		notes = notes[header+name+value:]
	}
	return 0
}
