// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/internal/imagetest"
)

// pcKernel is the header of Linux 6.1-amd64.
func pcKernel() string {
	kernel := imagetest.FakePC(0x20f, 1)
	copy(kernel[0x20e:], []byte{0, 1})
	copy(kernel[0x300:], "6.1-amd64 (someone) #1")
	return string(kernel)
}

// patched writes texts at offsets of a disk.
func patched(t *testing.T, disk string, texts map[int64]string) string {
	t.Helper()
	f, err := os.OpenFile(disk, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for at, text := range texts {
		if _, err := f.WriteAt([]byte(text), at); err != nil {
			t.Fatal(err)
		}
	}
	return disk
}

// An x86-64 disk boots directly where the reader is sure, and otherwise through the firmware that it is made for.
func TestImportChoosesFirmware(t *testing.T) {
	t.Parallel()
	var packages []imagetest.Package
	for _, s := range image.FirmwareSources {
		packages = append(packages, imagetest.Package{Name: s.Pkg, Arch: "amd64"})
		last := &packages[len(packages)-1]
		last.Files = append(last.Files, imagetest.File("./"+s.Parts[0], "code"), imagetest.File("./"+s.Parts[1], "data"))
	}
	a := imagetest.NewArchive(t, packages)
	const (
		partition = 8192 * 512
		esp       = 2048*512 + 5000
		grub      = "\xeb\x63\x90GRUB"
		sure      = "linux /boot/vmlinuz\ninitrd /boot/initrd\n"
		unsure    = "cryptomount -a\n" + sure
	)
	linux := func(table, config string, texts map[int64]string) string {
		return patched(t, cloudDisk(t, table, map[string]string{"/boot/vmlinuz": pcKernel(), "/boot/grub/grub.cfg": config, "/boot/initrd": initrdOf(t, "bin/udevadm"),
			"/etc/fstab": "/dev/sda2 /srv ext4 defaults", "/bin/sh": elfOf(62)}), texts)
	}
	other := func(table string, texts map[int64]string) string {
		texts[partition+1024+56] = "\x00\x00" // the magic number of ext4
		return patched(t, cloudDisk(t, table, nil), texts)
	}
	bios := map[int64]string{0: grub}
	described := func(firmware, disk string) ImportOptions {
		file := filepath.Join(t.TempDir(), "100.conf")
		if err := os.WriteFile(file, []byte("memory: 512\nbios: "+firmware), 0o600); err != nil {
			t.Fatal(err)
		}
		return ImportOptions{File: file, Disks: []string{disk}}
	}
	both := linux(gptTable, unsure, map[int64]string{0: grub, esp: "GRUBX64 EFI"})
	for name, c := range map[string]struct {
		o        ImportOptions
		firmware string
		told     string
	}{
		"a sure reader":       {ImportOptions{File: linux(dosTable, sure, bios)}, "", "import it with --fix"},
		"an unknown command":  {ImportOptions{File: linux(dosTable, unsure, bios)}, image.BIOS, `"cryptomount", which tandem does not run; --boot kernel`},
		"lacks with firmware": {ImportOptions{File: linux(gptTable, unsure, map[int64]string{esp: "GRUBX64 EFI"})}, image.UEFI, "/dev/vda2 under tandem: name it by UUID"},
		"an unknown loader":   {ImportOptions{File: linux(dosTable, "", bios)}, image.BIOS, "no boot loader that tandem knows"},
		"no boot code":        {ImportOptions{File: linux(dosTable, unsure, map[int64]string{0: partedStub})}, "", "might choose otherwise"},
		"a fix is needed":     {ImportOptions{File: linux(dosTable, unsure, bios), Fix: true}, "", "might choose otherwise"},
		"--boot kernel":       {ImportOptions{File: linux(dosTable, unsure, bios), Boot: BootKernel}, "", "might choose otherwise"},
		"--boot uefi":         {ImportOptions{File: linux(dosTable, sure, bios), Boot: BootUEFI, Fix: true}, image.UEFI, "--fix has no effect"},
		"--boot bios":         {ImportOptions{File: cloudDisk(t, "", nil), Boot: BootBIOS}, image.BIOS, "not checked: whether it has virtio drivers"},
		"software RAID":       {ImportOptions{File: other(dosTable, map[int64]string{0: grub, partition + 4096: "\xfc\x4e\x2b\xa9"})}, image.BIOS, "software RAID"},
		"a mirror's half":     {ImportOptions{File: linux("label: dos\n1: start=8192, size=73728, type=fd\n", sure, map[int64]string{0: grub, 40<<20 - 8192: "\xfc\x4e\x2b\xa9"})}, image.BIOS, "part of a software RAID"},
		"encryption":          {ImportOptions{File: other(gptTable, map[int64]string{esp: "BOOTX64 EFI", partition: "LUKS\xba\xbe"})}, image.UEFI, "LUKS"},
		"Windows with BIOS":   {ImportOptions{File: other(dosTable, map[int64]string{0: "\x33\xc0\x8e\xd0", partition + 3: "NTFS    "})}, image.BIOS, "the machine gets SATA disks"},
		"Windows with UEFI":   {ImportOptions{File: other(gptTable, map[int64]string{esp: "BOOTMGFWEFI", partition + 3: "NTFS    "})}, image.UEFI, "the machine gets e1000e network cards"},
		"FreeBSD on UFS":      {ImportOptions{File: other(dosTable, map[int64]string{0: "\xfc\x31\xc0", partition + 65536 + 1372: "\x19\x01\x54\x19"})}, image.BIOS, "because its system is on UFS"},
		"FreeBSD on ZFS":      {ImportOptions{File: other(gptTable, map[int64]string{esp: "BOOTX64 EFI", partition + 16404: "\x00\x00\x00\x07version"})}, image.UEFI, "can't read ZFS"},
		"described as BIOS":   {described("seabios", both), image.BIOS, "firmware: BIOS"},
		"described as UEFI":   {described("ovmf", both), image.UEFI, "firmware: UEFI"},
		"only UEFI can start": {described("", linux(gptTable, unsure, map[int64]string{esp: "GRUBX64 EFI"})), image.UEFI, "firmware: UEFI"},
		"BIOS can't start":    {described("", linux(dosTable, unsure, nil)), "", "might choose otherwise"},
		"an i386 system":      {ImportOptions{File: patched(t, cloudDisk(t, dosTable, map[string]string{"/bin/sh": elfOf(3)}), bios)}, image.BIOS, "through BIOS firmware"},
	} {
		t.Run(name, func(t *testing.T) {
			notes := &noted{}
			c.o.Dir, c.o.Archive = filepath.Join(t.TempDir(), "i"), debian.Options{Mirror: a.Mirror, Keyring: a.Keyring, CacheDir: a.Cache, Progress: notes}
			i, err := Import(context.Background(), c.o)
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			if f, err := image.ReadFirmware(i.Firmware); err == nil {
				got = f.Kind
			}
			if got != c.firmware || (i.Kernel == "") != (got != "") || i.Manifest.Arch() != image.AMD64 || !strings.Contains(notes.text, c.told) {
				t.Errorf("firmware %q, kernel %q, for %s, and told:\n%s", got, i.Kernel, i.Manifest.Arch(), notes.text)
			}
		})
	}
}
