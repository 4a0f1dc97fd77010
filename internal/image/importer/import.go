// SPDX-License-Identifier: Apache-2.0

// Package importer builds a guest image from the disks and the description of a machine that ran elsewhere.
//
// # Why does the import refuse a base with a snapshot beside it, instead of following the chain?
//
// The files do not say which overlay is current: a chain can fork, and a consolidation can leave an old overlay behind.
// Only the description or the operator knows. An overlay that is not named like a snapshot is usually a linked clone,
// whose base is a template that people do want to import, so it is only listed.
//
// # Why are an imported machine's missing drivers added to its initrd?
//
// Writing to the guest's file systems would need a driver for each, and could damage them. Linux unpacks a second
// archive over the first, so the disk stays untouched.
//
// # Why do only some imported machines boot through firmware?
//
// A direct boot is faster, has its console on the serial port, and is the only one to which --fix can add. But the
// reader only imitates boot loaders. So it notes whatever it meets and does not understand, and such a machine gets
// firmware. The choice is made once, at the import.
package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"tandem/internal/base/steady"
	"tandem/internal/image"
	"tandem/internal/image/boot"
	"tandem/internal/image/deb"
	"tandem/internal/image/debian"
	"tandem/internal/image/internal/fileio"
	"tandem/internal/image/part"
	"tandem/internal/image/qcow2"
	"tandem/internal/image/vmdef"
)

// Boot says how an imported disk starts.
type Boot string

const (
	BootAuto   Boot = "auto"   // by its kernel if one is found, else by firmware
	BootKernel Boot = "kernel" // by the kernel and initrd found in it
	BootUEFI   Boot = "uefi"   // x86-64: by UEFI firmware; RISC-V: by OpenSBI and U-Boot, which find an EFI program or extlinux.conf in it
	BootBIOS   Boot = "bios"   // by BIOS firmware
)

// Boots are all there are.
var Boots = []Boot{BootAuto, BootKernel, BootUEFI, BootBIOS}

// ImportOptions say what to import. Dir and File are required.
type ImportOptions struct {
	Dir      string // of the image
	File     string // a disk, an OVA, a Proxmox backup, or a machine's description with its disks beside it
	Machine  string // which of the machines in an OVF file
	Boot     Boot   // BootAuto
	Firmware string // UEFI or BIOS, to boot an x86-64 disk through it, whatever it seems to hold
	Size     int64  // of the disk, if it shall grow
	Append   string // more words for the kernel
	Fix      bool   // supply what an amd64 machine lacks under tandem, as far as possible
	Seed     Seed   `json:"-"` // for cloud-init; empty for none

	Bus, Model image.Model // of all disks and of all network cards; empty to choose them by the guest's drivers

	IgnoreOverlays bool // import a disk although a snapshot beside it has newer data

	Disks    []string       // further disks after a bare one; for a description, all its disks
	Hardware image.Hardware // what is not zero replaces what the description says

	Archive debian.Options `json:"-"` // where firmware comes from, and Progress
}

// disk is a disk to import.
type disk interface {
	io.ReaderAt
	Size() int64
}

// Import makes an image of a machine or a disk that others made, for instance a cloud image.
func Import(ctx context.Context, o ImportOptions) (*image.Image, error) {
	o.Archive.Dir, o.Archive.Arch = o.Dir, image.RISCV64 // unless its boot loader is one that we read
	if err := o.Archive.Defaults(); err != nil {
		return nil, err
	}
	if err := o.Archive.Spare(); err != nil {
		return nil, err
	}
	seed, err := o.Seed.disk()
	if err != nil {
		return nil, err
	}
	in := &importing{ImportOptions: &o, oldNames: map[string]string{}, stamps: map[string]steady.Stamp{}}
	defer in.close()
	if err := in.open(ctx); err != nil {
		return nil, err
	}
	d := in.disks[0]
	if o.Size > qcow2.MaxSize {
		return nil, fmt.Errorf("disk size %s: choose at most %s", image.Bytes(o.Size), image.Bytes(qcow2.MaxSize))
	}
	if o.Size != 0 && (o.Size < d.size || o.Size%512 != 0) {
		return nil, fmt.Errorf("disk size %s: the disk already has %s; choose a larger size that is a multiple of 512 bytes", image.Bytes(o.Size), image.Bytes(d.size))
	}
	m := &image.Manifest{Kind: image.KindImport, Source: filepath.Base(o.File), DiskSize: max(o.Size, d.size)}
	return o.Archive.Install(m, func(tmp string) error {
		if err := in.examine(ctx, tmp, m); err != nil {
			return err
		}
		if err := image.CheckCommandLine(o.Archive.Arch, m.Append); err != nil {
			return err
		}
		for i, more := range in.disks[1:] {
			if err := copyDisk(ctx, filepath.Join(tmp, image.DiskFile(i+1)), more, more.size, o.Archive.Progress); err != nil {
				return fmt.Errorf("disk %s: %w", more.name, err)
			}
		}
		if seed != nil {
			if err := fileio.WriteFile(filepath.Join(tmp, image.SeedName), seed); err != nil {
				return err
			}
		}
		err := copyDisk(ctx, filepath.Join(tmp, image.DiskName), d, m.DiskSize, o.Archive.Progress)
		return cmp.Or(in.checkSteady(ctx), err) // a change may be the cause of that error
	})
}

// chooseBoot finds out what starts the disk.
func (o *ImportOptions) chooseBoot(files *bootFiles, d disk, def *vmdef.Machine, m *image.Manifest) error {
	how := cmp.Or(o.Boot, BootAuto)
	if !slices.Contains(Boots, how) {
		return fmt.Errorf("unknown boot method %q: choose auto, kernel, uefi or bios", how)
	}
	found, err := inspect(d, image.RISCV64)
	if onlyPC := o.Firmware != "" || how == BootBIOS; found == nil || how == BootUEFI || onlyPC {
		owner := cmp.Or(ownerOf(d), asForeign(err))
		if pc := examinePC(d, m.Hardware.Firmware); onlyPC || pc.isPC(owner) {
			return o.bootPC(files, pc, def, m)
		}
		if owner != nil && owner.machine != riscv {
			return owner
		}
	}
	switch {
	case how == BootUEFI, how == BootAuto && found == nil && bootable(d):
		m.Source += ", by U-Boot"
		files.UBoot = true
		return nil
	case err != nil:
		return err
	}
	m.KernelVersion = found.version
	m.Append = strings.TrimSpace(found.append + " " + o.Append)
	m.Source = strings.TrimSpace(fmt.Sprintf("%s, Linux %s", m.Source, found.version))
	files.Kernel, files.Initrd = found.kernel, found.initrd
	return nil
}

// Starts finds out what an amd64 machine's own boot loader starts now. Where the disk had none
// when it was imported, and has none yet, that is its newest kernel.
func Starts(m *image.Manifest, disk io.ReaderAt, size int64) (*boot.Entry, error) {
	e, err := boot.Read(disk, size)
	if m.Loader == newestKernel {
		e, err = orNewest(disk, size, e, err)
	}
	if err == nil {
		e.Disk = diskName(m.Hardware, 0, "")
		if err = e.ChooseKernel(m.Words); err == nil {
			_, err = image.BzImage(e.Kernel)
		}
	}
	if err == nil && m.Mended {
		(&fitting{Entry: e, hardware: m.Hardware, oldFixes: !strings.Contains(m.Append, diskFixesWord)}).check().fix()
	}
	return e, err
}

func loaded(disk io.ReaderAt, size int64) (*boot.Entry, error) {
	e, err := boot.Read(disk, size)
	if err == nil {
		_, err = image.BzImage(e.Kernel)
	}
	return e, err
}

// orNewest starts the newest kernel of a disk without a boot loader.
func orNewest(disk io.ReaderAt, size int64, e *boot.Entry, err error) (*boot.Entry, error) {
	if !errors.Is(err, boot.ErrNone) {
		return e, err
	}
	f, none := inspect(io.NewSectionReader(disk, 0, size), image.AMD64)
	if errors.Is(none, errNoKernel) {
		return nil, fmt.Errorf("%w, and no kernel was found in /boot", err)
	}
	if none != nil {
		return nil, none
	}
	return &boot.Entry{From: newestKernel, Kernel: f.kernel, Initrd: f.initrd, Args: f.append, Root: boot.FindRoot(disk, size)}, nil
}

// newestKernel is the Manifest's Loader of a disk without one.
const newestKernel = "the newest kernel in /boot"

// Linux names a PC's kernel, for people.
func Linux(kernel []byte) string { return "Linux " + image.BzImageVersion(kernel) }

// bootable tells a disk with a partition for firmware.
func bootable(d disk) bool {
	list, _ := part.Read(d, d.Size())
	for _, p := range list {
		if p.Type == part.ESP || p.Type == "ef" || p.BIOSBootable {
			return true
		}
	}
	return false
}

// firmwareFiles are what starts a disk as a board would: files of packages.
var firmwareFiles = []struct{ name, pkg, file string }{
	{"firmware", "opensbi", "usr/lib/riscv64-linux-gnu/opensbi/generic/fw_dynamic.bin"},
	{"kernel", "u-boot-qemu", "usr/lib/u-boot/qemu-riscv64_smode/u-boot.bin"},
}

// firmware fetches OpenSBI and U-Boot from the archive.
func (o *ImportOptions) firmware(ctx context.Context, tmp string) error {
	a, unlock, err := o.Archive.OpenArchive(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = unlock() }()
	for _, f := range firmwareFiles {
		p := a.Index.Package(f.pkg)
		if p == nil {
			return fmt.Errorf("package %s is not in the archive: name another mirror with --mirror", f.pkg)
		}
		t := o.Archive.Progress.Start(f.pkg, p.Size)
		file, err := a.Deb(ctx, p, t)
		t.Done()
		if err != nil {
			return err
		}
		b, err := fileOf(file, p, f.file)
		if err != nil {
			return fmt.Errorf("package %s: %w", f.pkg, err)
		}
		if err := fileio.WriteFile(filepath.Join(tmp, f.name), b); err != nil {
			return err
		}
	}
	return nil
}

// fileOf reads one file of a package.
func fileOf(debFile string, p *deb.Package, name string) (found []byte, err error) {
	f, err := os.Open(debFile)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := deb.Data(f, p.Size)
	if err != nil {
		return nil, err
	}
	defer data.Close()
	err = deb.Entries(data, func(e deb.Entry, r io.Reader) error {
		if path.Clean(e.Name) != name || found != nil {
			return nil
		}
		found, err = fileio.ReadAll(r, debian.MaxKernel)
		return err
	})
	if err == nil && found == nil {
		err = fmt.Errorf("it has no file %s", name)
	}
	return found, err
}
