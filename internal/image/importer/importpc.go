// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tandem/internal/image"
	"tandem/internal/image/boot"
	"tandem/internal/image/debian"
	"tandem/internal/image/internal/fileio"
	"tandem/internal/image/part"
	"tandem/internal/image/vmdef"
)

// An x86-64 disk boots directly where tandem is sure which kernel its boot loader would start. That is faster, and
// only then can --fix add to the initrd. Otherwise it boots through firmware, if it has anything for firmware to start.

// pcDisk is what was found out about a disk that may be an x86-64 machine's.
type pcDisk struct {
	disk
	entry    *boot.Entry // that tandem would start directly, or nil
	err      error       // why there is no entry
	firmware string      // that can start the disk, or empty
}

// examinePC reads a disk. described is the firmware that the machine's description names, if any.
func examinePC(d disk, described string) *pcDisk {
	p := &pcDisk{disk: d, firmware: described}
	p.entry, p.err = loaded(d, d.Size())
	if p.entry, p.err = orNewest(d, d.Size(), p.entry, p.err); p.err != nil {
		p.entry = nil
	}
	switch loader := efiMachine(d); {
	case described == image.UEFI, described == image.BIOS && hasBIOSLoader(d):
	case loader != nil && loader.machine == amd64: // BIOS is also what a description means by saying nothing
		p.firmware = image.UEFI
	case hasBIOSLoader(d):
		p.firmware = image.BIOS
	case p.entry != nil: // its host loaded the kernel, and BIOS would find nothing to start
		p.firmware = ""
	}
	return p
}

// isPC decides whether the disk is an x86-64 machine's. owner is the machine that its programs are for, or nil.
func (p *pcDisk) isPC(owner *foreignError) bool {
	switch {
	case p.entry != nil:
		return true
	case owner == nil:
		return p.firmware != "" || p.hasWindows()
	}
	return owner.machine == amd64 || owner.machine == i386 && p.firmware != ""
}

// partedStub begins the boot code that parted writes to any new disk, whatever machine it is for.
const partedStub = "\xfa\xb8\x00\x10\x8e\xd0\xbc\x00\xb0"

// hasBIOSLoader reports whether the disk's first sector has a boot loader, or leads to a partition with one.
func hasBIOSLoader(d disk) bool {
	const codeSize = 440
	code := func(at int64) []byte {
		b := make([]byte, 512)
		if _, err := d.ReadAt(b, at); err != nil || string(b[510:]) != "\x55\xaa" || bytes.Contains(b, []byte("not a bootable disk")) {
			return nil
		}
		return bytes.Trim(b[:codeSize], "\x00")
	}
	if first := code(0); !bytes.HasPrefix(first, []byte(partedStub)) {
		return len(first) > 0
	}
	parts, _ := part.Read(d, d.Size())
	return slices.ContainsFunc(parts, func(p part.Partition) bool {
		const parametersSize = 90 // of a FAT file system, which a partition may have without any code
		return p.BIOSBootable && len(code(p.Start)) > 2*parametersSize
	})
}

func (p *pcDisk) hasWindows() bool { return p.findFormat(boot.NTFS, boot.BitLocker) != "" }

// findFormat returns the first of these formats that a partition has, or nothing.
func (p *pcDisk) findFormat(names ...string) string {
	parts, _ := part.Read(p, p.Size())
	for _, q := range parts {
		if name := boot.FormatOf(sectionAt(p, q.Start, q.Size)).Name; slices.Contains(names, name) {
			return name
		}
	}
	return ""
}

// unreadableSystem is UFS or ZFS if the system seems to be on such a file system, which tandem can't read.
func (p *pcDisk) unreadableSystem() string {
	if p.entry != nil {
		return ""
	}
	return p.findFormat(boot.UFS, boot.ZFS)
}

// caveat says why the entry may not be what the machine booted; it is empty if there is no reason.
func (p *pcDisk) caveat() string {
	if p.entry.From == newestKernel {
		return "the disk has no boot loader that tandem knows"
	}
	return p.entry.Caveat
}

// bootPC chooses how an x86-64 disk starts, and says why.
func (o *ImportOptions) bootPC(files *bootFiles, p *pcDisk, def *vmdef.Machine, m *image.Manifest) error {
	o.Archive.Arch = image.AMD64
	how, note := cmp.Or(Boot(o.Firmware), o.Boot, BootAuto), o.Archive.Progress.Note
	mayChoose := how == BootAuto && p.firmware != ""
	switch {
	case how == BootUEFI || how == BootBIOS:
		o.Firmware = string(how)
	case p.entry == nil && !mayChoose:
		return fmt.Errorf("it is for %s, but tandem cannot boot it directly: %w; if it has a boot loader, give --boot bios or --boot uefi", amd64, p.err)
	case p.unreadableSystem() != "":
		o.Firmware = p.firmware
		note(fmt.Sprintf("the machine will boot through %s firmware, because its system is on %s", strings.ToUpper(o.Firmware), p.unreadableSystem()))
	case p.entry == nil:
		o.Firmware = p.firmware
		note(fmt.Sprintf("the machine will boot through %s firmware, because tandem can't start its kernel directly: %v", strings.ToUpper(o.Firmware), p.err))
	case p.caveat() != "" && mayChoose && !o.needsDirectBoot(p, m):
		o.Firmware = p.firmware
		note(fmt.Sprintf("the machine will boot through %s firmware, because %s; --boot kernel starts %s directly", strings.ToUpper(o.Firmware), p.caveat(), Linux(p.entry.Kernel)))
	case p.entry.Caveat != "":
		note(fmt.Sprintf("tandem boots %s directly, but the machine's own boot loader might choose otherwise, because %s", Linux(p.entry.Kernel), p.entry.Caveat))
	}
	o.chooseDevices(p, def, &m.Hardware)
	if o.Firmware == "" {
		o.bootDirectly(files, p.entry, m)
		return nil
	}
	if o.Append != "" {
		return errors.New("it boots through firmware, so its own boot loader chooses the kernel's command line: leave out --append")
	}
	o.noteLacks(p.lacksWithFirmware(m))
	if o.Fix {
		note("--fix has no effect on a machine that boots through firmware")
	}
	m.Hardware.Firmware, files.Firmware = o.Firmware, o.Firmware
	return nil
}

// needsDirectBoot reports whether the user has asked for something that firmware can't give.
func (o *ImportOptions) needsDirectBoot(p *pcDisk, m *image.Manifest) bool {
	return o.Append != "" || o.Fix && slices.ContainsFunc((&fitting{Entry: p.entry, hardware: m.Hardware}).check().lacks, func(l Lack) bool { return l.Fixable })
}

func (p *pcDisk) lacksWithFirmware(m *image.Manifest) []Lack {
	if system := p.unreadableSystem(); system != "" {
		return []Lack{{What: "its drivers and the names of its disks and network cards, because tandem can't read " + system, Unchecked: true,
			Do: "in FreeBSD, name the disks by label in /etc/fstab, and configure the first card in /etc/rc.conf as " + bsdCard(m.Hardware)}}
	}
	e := p.entry
	if e == nil {
		e = &boot.Entry{Root: boot.FindRoot(p, p.Size())}
	}
	if bus := m.Hardware.Bus(0); e.Kernel == nil && e.Root == nil && p.hasWindows() {
		driver := map[image.Model]string{image.Virtio: "viostor from virtio-win", image.NVMe: "stornvme", image.SATA: "storahci"}[bus]
		return []Lack{{What: "whether it starts from its " + bus.Title() + " disk, because it seems to be Windows, which is not tested under tandem", Unchecked: true,
			Do: "if it does not, make the driver " + driver + " start at boot before exporting the machine"}}
	}
	return (&fitting{Entry: e, firmware: true, hardware: m.Hardware, disks: 1 + len(m.Hardware.MoreDisks)}).check().lacks
}

// bsdCard is FreeBSD's name for the first network card.
func bsdCard(h image.Hardware) string {
	if len(h.Models) > 0 && h.Models[0] == image.E1000E {
		return "em0"
	}
	return "vtnet0"
}

func (o *ImportOptions) noteLacks(lacks []Lack) {
	for _, l := range lacks {
		o.Archive.Progress.Note(l.String())
	}
}

// bootDirectly takes over what a boot loader chose.
func (o *ImportOptions) bootDirectly(files *bootFiles, e *boot.Entry, m *image.Manifest) {
	e.Disk = diskName(m.Hardware, 0, "")
	f := (&fitting{Entry: e, hardware: m.Hardware, disks: 1 + len(m.Hardware.MoreDisks)}).check()
	if o.Fix {
		f.fix()
	}
	o.noteLacks(f.lacks)
	m.Mended = o.Fix
	m.Loader, m.KernelVersion = e.From, image.BzImageVersion(e.Kernel)
	m.Append, m.Words = strings.TrimSpace(e.CommandLine()+" "+o.Append), o.Append
	m.Source = strings.TrimSpace(fmt.Sprintf("%s, Linux %s", m.Source, m.KernelVersion))
	files.Kernel, files.Initrd = e.Kernel, e.Initrd
}

// pcFirmware makes an imported disk boot through x86-64 firmware, which becomes a file of the image.
func (o *ImportOptions) pcFirmware(ctx context.Context, tmp string, m *image.Manifest) error {
	o.Archive.Arch = image.AMD64
	file, err := debian.FetchFirmware(ctx, o.Firmware, o.Archive)
	if err != nil {
		return err
	}
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	m.Source += ", by " + strings.ToUpper(o.Firmware) + " firmware"
	return fileio.WriteFile(filepath.Join(tmp, "firmware"), b)
}
