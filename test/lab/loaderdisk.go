// SPDX-License-Identifier: Apache-2.0

package lab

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

// LoaderDisk builds a small disk for firmware to boot, from Debian 13's boot loaders. It has one FAT
// partition, which begins at 1 MiB.
type LoaderDisk struct {
	t    *testing.T
	path string
	dir  string // where Debian's files are unpacked
}

const partitionAt = 1 << 20

// NewLoaderDisk makes an empty disk, and unpacks some packages beside it.
func NewLoaderDisk(t *testing.T, name, table string, packages ...string) *LoaderDisk {
	t.Helper()
	d := &LoaderDisk{t: t, dir: t.TempDir()}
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
	GptTable = "label: gpt\nstart=2048, size=122880, type=uefi\n"
	mbrTable = "label: dos\nstart=2048, size=122880, type=e, bootable\n"
)

func (d *LoaderDisk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *LoaderDisk) file(path string) string { return filepath.Join(d.dir, path) }
func (d *LoaderDisk) volume() string          { return fmt.Sprintf("%s@@%d", d.path, partitionAt) }

func (d *LoaderDisk) run(command ...string) {
	d.t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir = d.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		d.t.Fatalf("%s: %v: %s", strings.Join(command, " "), err, out)
	}
}

// Add copies a file into the tree that becomes the partition's content.
func (d *LoaderDisk) Add(to, from string) { d.run("install", "-D", from, filepath.Join("tree", to)) }

func (d *LoaderDisk) AddText(to, text string) {
	d.must(os.WriteFile(d.file("text"), []byte(text), 0o644))
	d.Add(to, "text")
}

// AddLinux adds the kernel and the initrd of an image, whose disk is to be the VM's second one.
func (d *LoaderDisk) AddLinux(img string) {
	d.Add("vmlinuz", filepath.Join(img, "kernel"))
	d.Add("initrd", filepath.Join(img, "initrd"))
}

const linuxArgs = "root=/dev/vdb rw console=ttyS0 earlyprintk=ttyS0 " + image.NoCipherTests

// Finish fills the partition and returns the disk's path.
func (d *LoaderDisk) Finish() string {
	d.run("sh", "-c", "mcopy -s -i "+d.volume()+" tree/* ::")
	return d.path
}

// writeBootCode puts a boot loader's first stage into the master boot record, before the partition table.
func (d *LoaderDisk) writeBootCode(from string) {
	d.run("dd", "if="+from, "of="+d.path, "bs=440", "count=1", "conv=notrunc")
}

const (
	GrubReady = "GRUB has read its configuration"
	GrubLinux = "echo " + GrubReady + "\nlinux /vmlinuz " + linuxArgs + "\ninitrd /initrd\nboot\n"
)

// ShimDisk is laid out as Debian's installer does it: shim and the signed GRUB, and no fallback BOOTX64.EFI.
func ShimDisk(t *testing.T, img string) string {
	d := NewLoaderDisk(t, "uefi-shim-grub", GptTable, "shim-signed", "grub-efi-amd64-signed")
	d.Add("EFI/debian/shimx64.efi", "usr/lib/shim/shimx64.efi.signed")
	d.Add("EFI/debian/grubx64.efi", "usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed")
	d.AddText("EFI/debian/grub.cfg", GrubLinux)
	d.AddLinux(img)
	return d.Finish()
}

// SystemdBootDisk has systemd-boot as the fallback loader, and a unified kernel image.
func SystemdBootDisk(t *testing.T, img string) string {
	d := NewLoaderDisk(t, "uefi-systemd-boot", GptTable, "systemd-boot-efi")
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
	d.Add("EFI/Linux/test.efi", "unified.efi")
	d.Add("EFI/BOOT/BOOTX64.EFI", "usr/lib/systemd/boot/efi/systemd-bootx64.efi")
	return d.Finish()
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

// BIOSGRUBDisk has GRUB in the gap before the partition.
func BIOSGRUBDisk(t *testing.T, name, config string, packages ...string) *LoaderDisk {
	const modules = "usr/lib/grub/i386-pc"
	d := NewLoaderDisk(t, name, mbrTable, append(packages, "grub-pc-bin")...)
	d.run("grub-mkimage", "-O", "i386-pc", "-d", modules, "-o", "core.img", "-p", "(hd0,msdos1)/grub",
		"biosdisk", "part_msdos", "fat", "normal", "echo", "linux", "multiboot", "gzio")
	d.writeBootCode(modules + "/boot.img")
	d.run("dd", "if=core.img", "of="+d.path, "seek=1", "conv=notrunc")
	d.AddText("grub/grub.cfg", config)
	return d
}

// BIOSLinuxDisk boots Linux through GRUB.
func BIOSLinuxDisk(t *testing.T, img string) string {
	d := BIOSGRUBDisk(t, "bios-grub-linux", GrubLinux)
	d.AddLinux(img)
	return d.Finish()
}

// MachDisk boots GNU Mach through GRUB. The kernel gets no servers, so it stops once it has set up the machine.
func MachDisk(t *testing.T) string {
	d := BIOSGRUBDisk(t, "bios-grub-mach", "echo "+GrubReady+"\nmultiboot /gnumach.gz console=com0\nboot\n", "gnumach-image-1.8-amd64-up")
	d.Add("gnumach.gz", "boot/gnumach-1.8-amd64-up.gz")
	return d.Finish()
}

// MemtestDisk boots memtest86+ through syslinux.
func MemtestDisk(t *testing.T) string {
	if runtime.GOARCH != "amd64" {
		t.Skip("the installer of syslinux is an x86-64 program")
	}
	d := NewLoaderDisk(t, "bios-syslinux-memtest", mbrTable, "syslinux", "memtest86+")
	d.run(d.file("usr/bin/syslinux"), "--install", "--offset", fmt.Sprint(partitionAt), d.path)
	d.writeBootCode("usr/lib/SYSLINUX/mbr.bin")
	d.Add("memtest", "boot/memtest86+x64.bin")
	d.AddText("syslinux.cfg", "DEFAULT memtest\nLABEL memtest\nLINUX memtest\nAPPEND console=ttyS0,115200 nopause nobench\n")
	return d.Finish()
}
