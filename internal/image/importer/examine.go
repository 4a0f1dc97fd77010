// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"tandem/internal/base/sandbox"
	"tandem/internal/image"
	"tandem/internal/image/internal/fileio"
	"tandem/internal/image/vmdef"
)

// The partitions, file systems, boot loaders and kernels on imported disks are read in a sandbox.

// examination is what the sandbox is told.
type examination struct {
	Options   ImportOptions
	MACs      []string // those of the options, whose JSON does not tell an empty list from none
	Machine   vmdef.Machine
	Manifest  image.Manifest
	Names     []string // of the disks
	IsQcow2   []bool   // for each disk
	KnownZone bool     // this host knows the machine's time zone
}

// findings are what the sandbox answers.
type findings struct {
	Manifest image.Manifest
	PC       bool
	Boot     bootFiles
	Notes    []string
}

// bootFiles are what starts a disk: its own kernel, or firmware that is still to be fetched.
type bootFiles struct {
	Kernel, Initrd []byte `json:"-"`
	Firmware       string // of a PC
	UBoot          bool
}

// Files implements sandbox.WithFiles.
func (f *findings) Files() []*[]byte { return []*[]byte{&f.Boot.Kernel, &f.Boot.Initrd} }

// notebook is a Progress that keeps notes. An examination starts no task.
type notebook struct {
	image.Progress
	notes *[]string
}

func (n notebook) Note(text string) { *n.notes = append(*n.notes, text) }

var examineDisks = sandbox.Define("import", func(e examination, devices []*io.SectionReader) (f findings, _ error) {
	var disks []importedDisk
	for i, content := range devices {
		d, err := guestView(content, e.IsQcow2[i])
		if err != nil {
			return f, err
		}
		disks = append(disks, importedDisk{d, e.Names[i]})
	}
	o, m := &e.Options, &e.Manifest
	o.Hardware.MACs, o.Archive.Progress = e.MACs, notebook{notes: &f.Notes}
	m.Hardware = o.hardware(&e.Machine, disks, e.KnownZone)
	m.Omitted = e.Machine.Omitted
	if err := o.chooseBoot(&f.Boot, disks[0].disk, &e.Machine, m); err != nil {
		return f, fmt.Errorf("disk %s: %w", o.File, err)
	}
	if f.PC = o.Archive.Arch == image.AMD64; !f.PC {
		if err := o.dropPCHardware(m); err != nil {
			return f, err
		}
	}
	report(m, o.Archive.Progress, disks)
	f.Manifest = *m
	return f, nil
})

var canBoot = sandbox.Define("bootable", func(isQcow2 bool, disks []*io.SectionReader) (bool, error) {
	d, err := guestView(disks[0], isQcow2)
	if err != nil {
		return false, err
	}
	kernel, _ := inspect(d, image.RISCV64)
	return examinePC(d, "").err == nil || kernel != nil || bootable(d), nil
})

// examine completes the manifest, and puts what starts the machine into a directory.
func (in *importing) examine(ctx context.Context, dir string, m *image.Manifest) error {
	_, err := time.LoadLocation(in.def.TimeZone)
	e := examination{Options: *in.ImportOptions, MACs: in.Hardware.MACs, Machine: in.def, Manifest: *m, KnownZone: err == nil}
	var contents []*io.SectionReader
	for _, d := range in.disks {
		e.Names, e.IsQcow2, contents = append(e.Names, d.name), append(e.IsQcow2, d.isQcow2), append(contents, d.content())
	}
	f, err := examineDisks.Run(ctx, e, contents...)
	for _, text := range f.Notes {
		in.Archive.Progress.Note(text)
	}
	if err != nil {
		return err
	}
	if *m = f.Manifest; f.PC {
		in.Archive.Arch = image.AMD64
	}
	switch in.Firmware = f.Boot.Firmware; {
	case f.Boot.UBoot:
		return in.firmware(ctx, dir)
	case in.Firmware == image.UEFI || in.Firmware == image.BIOS:
		return in.pcFirmware(ctx, dir, m)
	}
	if err := fileio.WriteFile(filepath.Join(dir, "kernel"), f.Boot.Kernel); err != nil || f.Boot.Initrd == nil {
		return err
	}
	return fileio.WriteFile(filepath.Join(dir, "initrd"), f.Boot.Initrd)
}
