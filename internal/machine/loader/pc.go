// SPDX-License-Identifier: Apache-2.0

package loader

import (
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"

	"tandem/internal/base/unpack"
	"tandem/internal/machine/core"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/pc/layout"
)

// The setup header of a bzImage (Linux, Documentation/arch/x86/boot.rst).
const (
	setupSectors   = 0x1f1
	setupJump      = 0x201 // how far the header goes beyond 0x202
	setupSize      = 0x1f4 // of the rest, in paragraphs of 16 bytes
	setupMagic     = 0x202
	setupVersion   = 0x206
	setupXLoad     = 0x236
	setupPreferred = 0x258
	setupInitSize  = 0x260
	setupHeader    = 0x268

	xloadKernel64 = 1 << 0
	sector        = 512
	entry64       = 0x200
	firstXLoad    = 0x20c   // the protocol that has it
	initrdTop     = 2 << 30 // initrd_addr_max of all kernels
)

// Linux boots a kernel on the board that it is for. The kernel may be compressed (see unwrap).
func Linux(ram uint64, kernel, initrd []byte) (arch core.Arch, b core.Boot, err error) {
	if kernel, initrd, err = unwrap(kernel, initrd); err != nil {
		return core.RISCV64, b, err
	}
	if isSetup(kernel) || isELF(kernel) && len(kernel) > elfMachine && elf.Machine(kernel[elfMachine]) == elf.EM_X86_64 {
		b, err = PC(ram, kernel, initrd)
		return core.AMD64, b, err
	}
	b, err = Kernel(ram, kernel, initrd)
	return core.RISCV64, b, err
}

const elfMachine = 18 // offset of its low byte

// PC boots a Linux kernel for x86-64, a bzImage or the vmlinux in it, with an optional initrd.
func PC(ram uint64, kernel, initrd []byte) (core.Boot, error) {
	load := bzImage
	if isELF(kernel) {
		load = vmlinux
	}
	b, end, err := load(kernel)
	if err != nil {
		return core.Boot{}, err
	}
	return placeInitrd(b, ram, end, initrd)
}

// bzImage is the 64-bit boot protocol: the kernel unpacks itself.
func bzImage(file []byte) (b core.Boot, end uint64, err error) {
	if err := checkSetup(file); err != nil {
		return b, 0, err
	}
	le := binary.LittleEndian
	setup := (int(file[setupSectors]) + 1) * sector
	load, need := le.Uint64(file[setupPreferred:]), uint64(le.Uint32(file[setupInitSize:]))
	if setup >= len(file) || load < layout.HighMemory || load > 1<<30 || need > 1<<30 {
		return b, 0, fmt.Errorf("the header of the kernel says %d bytes at %#x: the file is damaged, fetch it again", need, load)
	}
	if whole := uint64(setup) + uint64(le.Uint32(file[setupSize:]))*16; whole > uint64(len(file)) {
		return b, 0, fmt.Errorf("the kernel is truncated: it has %d bytes of %d; fetch it again", len(file), whole)
	}
	params := make([]byte, setupHeader)
	copy(params[setupSectors:min(setupMagic+int(file[setupJump]), setupHeader)], file[setupSectors:])
	b.Entry = load + entry64
	b.Segments = []core.Segment{{Addr: layout.BootParams, Data: params}, {Addr: load, Data: file[setup:]}}
	return b, load + max(uint64(len(file)-setup), need), nil
}

func isSetup(b []byte) bool {
	return len(b) >= setupHeader && string(b[setupMagic:setupMagic+4]) == "HdrS"
}

// checkSetup refuses what is no kernel that starts in 64-bit mode, and says what it is.
func checkSetup(b []byte) error {
	switch {
	case isImage(b):
		return errors.New("this is a Linux Image for riscv64: give the vmlinuz of an amd64 kernel, or run it as a RISC-V guest")
	case !isSetup(b) && unpack.Detect(b) != unpack.None:
		return errCompressed(b)
	case !isSetup(b):
		return errors.New("this is not a Linux kernel for amd64 (no HdrS at byte 514): give the vmlinuz of an amd64 kernel")
	}
	version := binary.LittleEndian.Uint16(b[setupVersion:])
	switch {
	case version < firstXLoad:
		return fmt.Errorf("this kernel is too old: it uses version %d.%d of the boot protocol, and 2.12 is needed (Linux 3.8)", version>>8, version&0xff)
	case b[setupXLoad]&xloadKernel64 == 0:
		return errors.New("this is a 32-bit kernel: give the one for amd64 (x86-64)")
	}
	return nil
}

// vmlinux is the kernel as it is linked. Nothing is unpacked and nothing moved.
func vmlinux(file []byte) (b core.Boot, end uint64, err error) {
	prog, err := program(file, elf.EM_X86_64)
	if err != nil {
		return b, 0, err
	}
	params := make([]byte, setupHeader)
	copy(params[setupMagic:], "HdrS")
	b.Entry = prog.entry
	b.Segments = append([]core.Segment{{Addr: layout.BootParams, Data: params}}, prog.segments...)
	return b, prog.end, nil
}

// placeInitrd puts the initrd at the end of the memory that kernels reach early.
func placeInitrd(b core.Boot, ram, end uint64, initrd []byte) (core.Boot, error) {
	top := min(ram, initrdTop)
	if size := uint64(len(initrd)); size > 0 && size < top {
		top = (top - size) &^ (mem.PageSize - 1)
		b.InitrdStart, b.InitrdEnd = top, top+size
		b.Segments = append(b.Segments, core.Segment{Addr: top, Data: initrd})
	}
	if end > top {
		return b, errMemory(end+uint64(len(initrd)), ram)
	}
	return b, nil
}
