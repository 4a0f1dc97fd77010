// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
	"tandem/internal/image/part"
)

// foreignError says that a disk is of a machine with another CPU.
type foreignError struct {
	machine string // whose
	why     string // what on the disk says so
}

func (e *foreignError) Error() string {
	return fmt.Sprintf("it is for %s (%s), and tandem runs only riscv64 and amd64 guests: import a variant of the image for one of these, or install a new guest and copy the data", e.machine, e.why)
}

// asForeign is the error of that kind in another, or nil.
func asForeign(err error) *foreignError {
	var f *foreignError
	if errors.As(err, &f) {
		return f
	}
	return nil
}

const (
	riscv = "a riscv64 machine"
	amd64 = "an amd64 machine"
	i386  = "an i386 machine"
	arm64 = "an arm64 machine"
)

// machines are those of ELF's e_machine.
var machines = map[uint16]string{3: i386, 62: amd64, 40: "a 32-bit ARM machine", 183: arm64, 21: "a POWER machine", 22: "an IBM mainframe", 243: riscv, 258: "a LoongArch machine"}

// programs are files that every system has, under one of these names.
var programs = []string{"/sbin/init", "/bin/sh", "/bin/busybox", "/usr/lib/systemd/systemd", "/bin/cat"}

// loaders are what firmware starts, as a FAT directory names it (UEFI 2.10, 3.5.1.1).
var loaders = []struct{ name, machine string }{
	{"BOOTRI~1EFI", riscv}, {"BOOTX64 EFI", amd64}, {"BOOTIA32EFI", i386}, {"BOOTAA64EFI", arm64}, {"BOOTLO~1EFI", "a LoongArch machine"},
	{"SHIMX64 EFI", amd64}, {"GRUBX64 EFI", amd64}, {"BOOTMGFWEFI", amd64}, // for disks without any of those
}

const (
	biosBoot   = "21686148-6449-6e6f-744e-656564454649" // holds GRUB for PCs
	maxLoaders = 64 << 20                               // of a partition that are searched for them
)

// ownerOf finds out which machine a disk is for: nil if it doesn't say.
func ownerOf(d disk) *foreignError {
	volumes, _, _, err := volumes(d)
	if err != nil {
		return nil
	}
	for _, v := range volumes {
		for _, p := range programs {
			if m := machineOf(v.fs, p); m != "" {
				return &foreignError{m, p + " in " + v.String()}
			}
		}
	}
	if m := efiMachine(d); m != nil {
		return m
	}
	parts, _ := part.Read(d, d.Size())
	for _, p := range parts {
		if p.Type == biosBoot {
			return &foreignError{amd64, fmt.Sprintf("partition %d is a BIOS boot partition", p.Number)}
		}
	}
	return nil
}

// efiMachine finds out which machine the boot loader in the EFI partition is for: nil if there is none.
func efiMachine(d disk) *foreignError {
	parts, _ := part.Read(d, d.Size())
	for _, p := range parts {
		if p.Type != part.ESP && p.Type != "ef" {
			continue
		}
		b := make([]byte, min(p.Size, maxLoaders))
		n, _ := d.ReadAt(b, p.Start)
		for _, l := range loaders {
			if bytes.Contains(b[:n], []byte(l.name)) {
				return &foreignError{l.machine, fmt.Sprintf("the boot loader in partition %d", p.Number)}
			}
		}
	}
	return nil
}

func machineOf(fs *ext4.Reader, name string) string {
	b, err := fs.ReadFile(name, debian.MaxModule)
	if err != nil || len(b) < 20 || string(b[:4]) != "\x7fELF" {
		return ""
	}
	if b[5] == 2 { // big-endian
		return machines[binary.BigEndian.Uint16(b[18:])]
	}
	return machines[binary.LittleEndian.Uint16(b[18:])]
}

// kernelMachine is that of a kernel that is no RISC-V Image, or "".
func kernelMachine(b []byte) string {
	switch {
	case len(b) > 0x206 && string(b[0x202:0x206]) == "HdrS":
		return amd64
	case len(b) > 60 && string(b[56:60]) == "ARM\x64":
		return arm64
	}
	return ""
}
