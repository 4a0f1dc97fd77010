// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"context"
	"debug/pe"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"tandem/internal/image"
	"tandem/internal/image/debian"
)

// loaderDisk builds a small disk for firmware to boot, from Debian 13's boot loaders. It has one FAT
// partition, which begins at 1 MiB.
type loaderDisk struct {
	t    *testing.T
	path string
	dir  string // where Debian's files are unpacked
}

const partitionAt = 1 << 20

// newLoaderDisk makes an empty disk, and unpacks some packages beside it.
func newLoaderDisk(t *testing.T, name, table string, packages ...string) *loaderDisk {
	t.Helper()
	d := &loaderDisk{t: t, dir: t.TempDir()}
	d.path = filepath.Join(d.dir, name+".raw")
	files, err := debian.PackageFiles(context.Background(), debian.Options{Arch: image.AMD64, Packages: packages},
		func(path string) bool { return !strings.HasPrefix(path, "usr/share/") })
	d.must(err)
	for path, content := range files {
		d.must(os.MkdirAll(filepath.Dir(d.file(path)), 0o755))
		d.must(os.WriteFile(d.file(path), content, 0o755))
	}
	d.must(os.WriteFile(d.file("table"), []byte(table), 0o644))
	d.run("sh", "-c", fmt.Sprintf("truncate -s 64M %[1]s && sfdisk -q %[1]s <table", d.path))
	d.run("mformat", "-i", d.volume(), "-T", "122880", "-h", "64", "-s", "32", "-H", "2048", "::")
	return d
}

// Partition tables, in the language of sfdisk.
const (
	gptTable = "label: gpt\nstart=2048, size=122880, type=uefi\n"
	mbrTable = "label: dos\nstart=2048, size=122880, type=e, bootable\n"
)

func (d *loaderDisk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *loaderDisk) file(path string) string { return filepath.Join(d.dir, path) }
func (d *loaderDisk) volume() string          { return fmt.Sprintf("%s@@%d", d.path, partitionAt) }

func (d *loaderDisk) run(command ...string) {
	d.t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir = d.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		d.t.Fatalf("%s: %v: %s", strings.Join(command, " "), err, out)
	}
}

// add copies a file into the tree that becomes the partition's content.
func (d *loaderDisk) add(to, from string) { d.run("install", "-D", from, filepath.Join("tree", to)) }

func (d *loaderDisk) addText(to, text string) {
	d.must(os.WriteFile(d.file("text"), []byte(text), 0o644))
	d.add(to, "text")
}

// addLinux adds the kernel and the initrd of an image, whose disk is to be the VM's second one.
func (d *loaderDisk) addLinux(img string) {
	d.add("vmlinuz", filepath.Join(img, "kernel"))
	d.add("initrd", filepath.Join(img, "initrd"))
}

const linuxArgs = "root=/dev/vdb rw console=ttyS0 earlyprintk=ttyS0 " + image.NoCipherTests

// finish fills the partition and returns the disk's path.
func (d *loaderDisk) finish() string {
	d.run("sh", "-c", "mcopy -s -i "+d.volume()+" tree/* ::")
	return d.path
}

// writeBootCode puts a boot loader's first stage into the master boot record, before the partition table.
func (d *loaderDisk) writeBootCode(from string) {
	d.run("dd", "if="+from, "of="+d.path, "bs=440", "count=1", "conv=notrunc")
}

const (
	grubReady = "GRUB has read its configuration"
	grubLinux = "echo " + grubReady + "\nlinux /vmlinuz " + linuxArgs + "\ninitrd /initrd\nboot\n"
)

// shimDisk is laid out as Debian's installer does it: shim and the signed GRUB, and no fallback BOOTX64.EFI.
func shimDisk(t *testing.T, img string) string {
	d := newLoaderDisk(t, "uefi-shim-grub", gptTable, "shim-signed", "grub-efi-amd64-signed")
	d.add("EFI/debian/shimx64.efi", "usr/lib/shim/shimx64.efi.signed")
	d.add("EFI/debian/grubx64.efi", "usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed")
	d.addText("EFI/debian/grub.cfg", grubLinux)
	d.addLinux(img)
	return d.finish()
}

// systemdBootDisk has systemd-boot as the fallback loader, and a unified kernel image.
func systemdBootDisk(t *testing.T, img string) string {
	d := newLoaderDisk(t, "uefi-systemd-boot", gptTable, "systemd-boot-efi")
	d.must(os.WriteFile(d.file("osrel"), []byte("ID=test\nPRETTY_NAME=Test\n"), 0o644))
	d.must(os.WriteFile(d.file("cmdline"), []byte(linuxArgs), 0o644))
	const stub = "usr/lib/systemd/boot/efi/linuxx64.efi.stub"
	command, at := []string{"x86_64-linux-gnu-objcopy"}, imageEnd(t, d.file(stub))
	for _, s := range [][2]string{{".osrel", d.file("osrel")}, {".cmdline", d.file("cmdline")}, {".initrd", filepath.Join(img, "initrd")}, {".linux", filepath.Join(img, "kernel")}} {
		command = append(command, "--add-section", s[0]+"="+s[1], "--change-section-vma", fmt.Sprintf("%s=%#x", s[0], at))
		st, err := os.Stat(s[1])
		d.must(err)
		at += uint64(st.Size()+0xfff) &^ 0xfff
	}
	d.run(append(command, stub, "unified.efi")...)
	d.add("EFI/Linux/test.efi", "unified.efi")
	d.add("EFI/BOOT/BOOTX64.EFI", "usr/lib/systemd/boot/efi/systemd-bootx64.efi")
	return d.finish()
}

// imageEnd returns the first address after an EFI program.
func imageEnd(t *testing.T, path string) uint64 {
	f, err := pe.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	h := f.OptionalHeader.(*pe.OptionalHeader64)
	return h.ImageBase + uint64(h.SizeOfImage)
}

// biosGRUBDisk has GRUB in the gap before the partition.
func biosGRUBDisk(t *testing.T, name, config string, packages ...string) *loaderDisk {
	const modules = "usr/lib/grub/i386-pc"
	d := newLoaderDisk(t, name, mbrTable, append(packages, "grub-pc-bin")...)
	d.run("grub-mkimage", "-O", "i386-pc", "-d", modules, "-o", "core.img", "-p", "(hd0,msdos1)/grub",
		"biosdisk", "part_msdos", "fat", "normal", "echo", "linux", "multiboot", "gzio")
	d.writeBootCode(modules + "/boot.img")
	d.run("dd", "if=core.img", "of="+d.path, "seek=1", "conv=notrunc")
	d.addText("grub/grub.cfg", config)
	return d
}

// biosLinuxDisk boots Linux through GRUB.
func biosLinuxDisk(t *testing.T, img string) string {
	d := biosGRUBDisk(t, "bios-grub-linux", grubLinux)
	d.addLinux(img)
	return d.finish()
}

// machDisk boots GNU Mach through GRUB. The kernel gets no servers, so it stops once it has set up the machine.
func machDisk(t *testing.T) string {
	d := biosGRUBDisk(t, "bios-grub-mach", "echo "+grubReady+"\nmultiboot /gnumach.gz console=com0\nboot\n", "gnumach-image-1.8-amd64-up")
	d.add("gnumach.gz", "boot/gnumach-1.8-amd64-up.gz")
	return d.finish()
}

// memtestDisk boots memtest86+ through syslinux.
func memtestDisk(t *testing.T) string {
	if runtime.GOARCH != "amd64" {
		t.Skip("the installer of syslinux is an x86-64 program")
	}
	d := newLoaderDisk(t, "bios-syslinux-memtest", mbrTable, "syslinux", "memtest86+")
	d.run(d.file("usr/bin/syslinux"), "--install", "--offset", fmt.Sprint(partitionAt), d.path)
	d.writeBootCode("usr/lib/SYSLINUX/mbr.bin")
	d.add("memtest", "boot/memtest86+x64.bin")
	d.addText("syslinux.cfg", "DEFAULT memtest\nLABEL memtest\nLINUX memtest\nAPPEND console=ttyS0,115200 nopause nobench\n")
	return d.finish()
}
