// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tooltest"
	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
	"tandem/internal/image/internal/imagetest"
	"tandem/internal/image/part"
)

// cloudDisk is a disk with files in an ext4 partition, or on the whole disk.
func cloudDisk(t *testing.T, table string, files map[string]string) string {
	t.Helper()
	const size, start = 40 << 20, 4 << 20
	name := filepath.Join(t.TempDir(), "cloud.img")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	at := int64(0)
	if table != "" {
		at = start
		cmd := exec.Command("sfdisk", "-q", name)
		if _, err := exec.LookPath("sfdisk"); err != nil {
			cmd = exec.Command("/usr/sbin/sfdisk", "-q", name)
		}
		cmd.Stdin = strings.NewReader(table)
		if b, err := cmd.CombinedOutput(); errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
			tooltest.Missing(t, "sfdisk is not installed")
		} else if err != nil {
			t.Fatalf("%v: %s", err, b)
		}
	}
	fs, err := ext4.New(shifted{f, at}, ext4.Options{Size: size - at - 1<<20, Time: time.Unix(1700000000, 0)})
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		if err := fs.Create(name, ext4.Attr{Mode: 0o644}, int64(len(text)), strings.NewReader(text)); err != nil {
			t.Fatal(err)
		}
	}
	if err := fs.Close(); err != nil {
		t.Fatal(err)
	}
	return name
}

type shifted struct {
	f  *os.File
	at int64
}

func (s shifted) ReadAt(b []byte, off int64) (int, error)  { return s.f.ReadAt(b, off+s.at) }
func (s shifted) WriteAt(b []byte, off int64) (int, error) { return s.f.WriteAt(b, off+s.at) }

const (
	gptTable = "label: gpt\n1: start=8192, size=65536, type=linux, uuid=11111111-2222-3333-4444-555555555555\n15: start=2048, size=2048, type=uefi\n"
	dosTable = "label: dos\nlabel-id: 0xcafe0001\n1: start=8192, size=65536, type=83\n"
)

func elfOf(machine byte) string {
	return "\x7fELF\x02\x01" + strings.Repeat("\x00", 12) + string([]byte{machine, 0})
}

// loader is a disk whose EFI partition names a boot loader, and which has nothing else.
func loader(t *testing.T, name string) string {
	t.Helper()
	disk := cloudDisk(t, gptTable, nil)
	f, err := os.OpenFile(disk, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte(name), 2048*512+5000); err != nil {
		t.Fatal(err)
	}
	return disk
}

// efiProgram is a PE file of some sections.
func efiProgram(sections map[string]string) string {
	head, body := make([]byte, 4096), ""
	copy(head, "MZ")
	head[0x3c] = 0x40
	copy(head[0x40:], "PE\x00\x00\x64\x50") // RISC-V, 64 bits
	binary.LittleEndian.PutUint16(head[0x46:], uint16(len(sections)))
	for i, name := range slices.Sorted(maps.Keys(sections)) {
		h := head[0x58+40*i:]
		copy(h, name)
		binary.LittleEndian.PutUint32(h[8:], uint32(len(sections[name])))
		binary.LittleEndian.PutUint32(h[16:], uint32(len(sections[name])))
		binary.LittleEndian.PutUint32(h[20:], uint32(len(head)+len(body)))
		body += sections[name]
	}
	return string(head) + body
}

func zipped(b []byte) string {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	w.Write(b)
	w.Close()
	return out.String()
}

// Of several kernels the newest is started, with its own initrd and what the boot
// loader of each distribution would say, made fit for this machine.
func TestInspect(t *testing.T) {
	old, now := string(imagetest.FakeImage()), zipped(append(imagetest.FakeImage(), "new"...))
	for _, c := range []struct {
		what, table     string
		files           map[string]string
		version, append string
		initrd          string
	}{
		{"Debian", gptTable, map[string]string{
			"/boot/vmlinux-6.9-riscv64": old, "/boot/vmlinux-6.12-riscv64": now, "/boot/initrd.img-6.12-riscv64": "i", "/etc/os-release": "",
			"/boot/grub/grub.cfg": "menuentry {\n\tlinux /boot/vmlinux-6.9-riscv64 root=bad\n\tlinux\t/boot/vmlinux-6.12-riscv64 root=PARTUUID=aa ro quiet $x\n}\n",
		}, "6.12-riscv64", "root=PARTUUID=aa ro console=ttyS0 no5lvl", "i"},
		{"Fedora", gptTable, map[string]string{
			"/vmlinuz-6.11.fc41.riscv64": now, "/initramfs-6.11.fc41.riscv64.img": "i", "/vmlinuz-0-rescue-99": old,
			"/loader/entries/a.conf": "title F\nlinux /vmlinuz-6.11.fc41.riscv64\noptions root=UUID=u rootflags=subvol=root console=tty0 console=ttyS0,115200n8\n",
		}, "6.11.fc41.riscv64", "root=UUID=u rootflags=subvol=root console=tty0 console=ttyS0,115200n8 no5lvl", "i"},
		{"Alpine", dosTable, map[string]string{
			"/boot/vmlinuz-lts": now, "/boot/initramfs-lts": "i",
			"/boot/extlinux/extlinux.conf": "default l\nlabel l\n  LINUX /boot/vmlinuz-lts\n  APPEND root=LABEL=/ modules=ext4\n",
		}, "lts", "root=LABEL=/ modules=ext4 console=ttyS0 no5lvl", "i"},
		{"no boot loader", gptTable, map[string]string{"/boot/Image": now}, "", "root=PARTUUID=11111111-2222-3333-4444-555555555555 rw console=ttyS0 no5lvl", ""},
		{"no initrd", dosTable, map[string]string{"/boot/vmlinuz-6": now, "/boot/grub/grub.cfg": "linux /vmlinuz-6 root=UUID=u console=ttyS0 console=tty0\n"},
			"6", "console=ttyS0 console=tty0 root=PARTUUID=cafe0001-01 rw console=ttyS0 no5lvl", ""},
		{"variables", gptTable, map[string]string{"/boot/vmlinuz-6": now, "/boot/initrd-6": "i",
			"/boot/grub2/grubenv": "# GRUB Environment Block\nkernelopts=root=UUID=u ro $more\n####", "/boot/grub2/grub.cfg": "set more=\"rootflags=subvol=r x=1\"\n",
			"/boot/loader/entries/a.conf": "linux /vmlinuz-6\noptions $kernelopts ${tuned_params} dyndbg=\"a\"\n",
		}, "6", "root=UUID=u ro rootflags=subvol=r x=1 dyndbg=a console=ttyS0 no5lvl", "i"},
		{"an EFI program", gptTable, map[string]string{"/EFI/Linux/arch-6.efi": efiProgram(map[string]string{".linux": now, ".initrd": "i", ".cmdline": "root=LABEL=r ro\x00"})},
			"6", "root=LABEL=r ro console=ttyS0 no5lvl", "i"},
		{"a logical partition", "label: dos\nlabel-id: 0xcafe0001\n1: start=2048, size=79000, type=5\n5: start=8192, size=65536, type=83\n",
			map[string]string{"/boot/vmlinuz-6": now}, "6", "root=PARTUUID=cafe0001-05 rw console=ttyS0 no5lvl", ""},
		{"whole disk", "", map[string]string{"/boot/vmlinuz-6": now, "/boot/initrd-6": "i"}, "6", "root=/dev/vda rw console=ttyS0 no5lvl", "i"},
	} {
		t.Run(c.what, func(t *testing.T) {
			name := cloudDisk(t, c.table, c.files)
			i, err := Import(context.Background(), ImportOptions{Dir: filepath.Join(t.TempDir(), "i"), File: name, Append: "extra"})
			if err != nil {
				t.Fatal(err)
			}
			kernel, _ := os.ReadFile(i.Kernel)
			initrd, _ := os.ReadFile(i.Initrd)
			if i.Manifest.KernelVersion != c.version || i.Append != c.append+" extra" || string(initrd) != c.initrd || !bytes.HasSuffix(kernel, []byte("new")) {
				t.Errorf("version %q, append %q, initrd %q, kernel of %d bytes", i.Manifest.KernelVersion, i.Append, initrd, len(kernel))
			}
			from, _ := os.ReadFile(name)
			if to, err := os.ReadFile(i.Disk); err != nil || !bytes.Equal(from, to) {
				t.Errorf("the disk differs: %v", err)
			}
			if used, _ := image.DirUse(i.Dir); used > 20<<20 {
				t.Errorf("it takes %s: its holes were filled", image.Bytes(used))
			}
		})
	}
}

// A PC's disk starts what its own boot loader chooses, or its newest kernel if there is none.
func TestImportPC(t *testing.T) {
	kernel := imagetest.FakePC(0x20f, 1)
	copy(kernel[0x20e:], []byte{0, 1}) // 0x200 bytes before the text
	copy(kernel[0x300:], "6.1-amd64 (someone) #1")
	files := map[string]string{"/bin/sh": elfOf(62), "/boot/vmlinuz-6.1": string(kernel), "/boot/initrd.img-6.1": "i", "/boot/vmlinuz-6.2": string(kernel) + "new", "/etc/os-release": ""}
	const config = "set default=old\nmenuentry new { linux /boot/vmlinuz-6.2 bad; }\nmenuentry 'The old one' --id old {\nlinux /boot/vmlinuz-6.1 root=/dev/sda1 ro\ninitrd /boot/initrd.img-6.1\n}\n"
	for _, c := range []struct{ grub, append, initrd, loader string }{
		{config, "root=/dev/vda1 ro console=ttyS0 extra", "i", "/boot/grub/grub.cfg in ext4 on hd0,gpt1"},
		{"", "root=PARTUUID=11111111-2222-3333-4444-555555555555 rw console=ttyS0 no5lvl extra", "", newestKernel},
	} {
		if delete(files, "/boot/grub/grub.cfg"); c.grub != "" {
			files["/boot/grub/grub.cfg"] = c.grub
		}
		i, err := Import(context.Background(), ImportOptions{Dir: filepath.Join(t.TempDir(), "i"), File: cloudDisk(t, gptTable, files), Append: "extra"})
		if err != nil {
			t.Fatal(err)
		}
		initrd, _ := os.ReadFile(i.Initrd)
		if m := i.Manifest; m.Architecture != "amd64" || m.KernelVersion != "6.1-amd64" || i.Append != c.append || string(initrd) != c.initrd || m.Loader != c.loader {
			t.Errorf("%+v, initrd %q", m, initrd)
		}
		for _, disk := range []struct {
			name   string
			starts bool
		}{{i.Disk, true}, {cloudDisk(t, gptTable, map[string]string{"/boot/vmlinuz-6.3": string(kernel)}), c.grub == ""}} {
			f, err := os.Open(disk.name)
			if err != nil {
				t.Fatal(err)
			}
			if e, err := Starts(&i.Manifest, f, 40<<20); (err == nil) != disk.starts || disk.starts && e.From != c.loader {
				t.Errorf("%s: a later start: %v", c.loader, err)
			}
			f.Close()
		}
	}
}

// A small ext4 partition for booting is not taken for the root beside it.
func TestOtherRoot(t *testing.T) {
	const id = "99999999-2222-3333-4444-555555555555"
	name := cloudDisk(t, gptTable+"2: start=73728, size=4096, type=linux, uuid="+id+"\n", map[string]string{"/vmlinuz-6": string(imagetest.FakeImage())})
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("XFSB"), 73728*512); err != nil {
		t.Fatal(err)
	}
	i, err := Import(context.Background(), ImportOptions{Dir: filepath.Join(t.TempDir(), "i"), File: name})
	if err != nil || !strings.HasPrefix(i.Append, "root=PARTUUID="+id) {
		t.Errorf("%+v, %v", i, err)
	}
}

// What can't be imported is refused with the remedy, and leaves nothing behind.
func TestImportRefusals(t *testing.T) {
	x86 := make([]byte, 1024)
	copy(x86[0x202:], "HdrS")
	file := func(content string) string {
		name := filepath.Join(t.TempDir(), "f")
		if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		return name
	}
	t.Setenv("PATH", t.TempDir()) // no qemu-img
	empty := cloudDisk(t, "", nil)
	for _, c := range []struct {
		o     ImportOptions
		words []string
	}{
		{ImportOptions{File: "/none"}, []string{"/none", "no such file", "qcow2"}},
		{ImportOptions{File: t.TempDir()}, []string{"this is a directory"}},
		{ImportOptions{File: file(zipped(nil))}, []string{"compressed with gzip", "gunzip"}},
		{ImportOptions{File: file("KDMV....")}, []string{"VMDK", "qemu-img convert"}},
		{ImportOptions{File: file("QFI\xfb" + strings.Repeat("\x00", 200))}, []string{"qcow2 version 0", "qemu-img"}},
		{ImportOptions{File: file(strings.Repeat("\x00", 64) + "\x7f\x10\xda\xbe")}, []string{"VDI", "qemu-img convert -O qcow2 f disk.qcow2"}},
		{ImportOptions{File: file("conectix")}, []string{"a VHD disk", "qemu-img convert"}},
		{ImportOptions{File: file("# Disk DescriptorFile\nversion=1\n")}, []string{"whose data is in other files"}},
		{ImportOptions{File: file(string(imagetest.TarOf(t, []tar.Header{{Name: "a.ovf", Uname: "<Envelope/>"}})))}, []string{"not an OVA", "tar -xf"}},
		{ImportOptions{File: cloudDisk(t, gptTable, map[string]string{"/usr/bin/dash": "", "/bin/sh": elfOf(62)})}, []string{"an amd64 machine", "no kernel was found", "--boot bios"}},
		{ImportOptions{File: cloudDisk(t, gptTable, map[string]string{"/bin/sh": elfOf(183)}), Boot: BootUEFI}, []string{"an arm64 machine"}},
		{ImportOptions{File: cloudDisk(t, gptTable, map[string]string{"/bin/sh": elfOf(3)})}, []string{"an i386 machine", "only riscv64 and amd64 guests"}},
		{ImportOptions{File: cloudDisk(t, gptTable, map[string]string{"/bin/sh": elfOf(62), "/boot/vmlinuz": string(imagetest.FakePC(0x20f, 0))})}, []string{"an amd64 machine", "an i386 kernel"}},
		{ImportOptions{File: loader(t, "BOOTAA64EFI")}, []string{"an arm64 machine", "the boot loader in partition 15"}},
		{ImportOptions{File: file("hello")}, []string{"5 bytes", "multiple of 512"}},
		{ImportOptions{File: empty}, []string{"no kernel was found", "the disk: ext4", "--boot uefi"}},
		{ImportOptions{File: cloudDisk(t, "", map[string]string{"/boot/vmlinuz-6": string(x86)})}, []string{"/boot/vmlinuz-6 in the disk", "it is for an amd64 machine", "too old to have a 64-bit entry point"}},
		{ImportOptions{File: empty, Size: 1 << 20}, []string{"the disk already has 40.0 MiB; choose a larger size"}},
		{ImportOptions{File: empty, Boot: "floppy"}, []string{`"floppy"`, "auto, kernel, uefi or bios"}},
		{ImportOptions{File: empty, Seed: Seed{Hostname: "a b"}}, []string{`host name "a b"`}},
		{ImportOptions{File: empty, Seed: Seed{UserData: []byte("packages: [x]")}}, []string{"#cloud-config"}},
		{ImportOptions{File: empty, Seed: Seed{SSHKeys: []string{"-----BEGIN OPENSSH PRIVATE KEY-----"}}}, []string{"private key"}},
	} {
		c.o.Dir = filepath.Join(t.TempDir(), "i")
		_, err := Import(context.Background(), c.o)
		for _, w := range c.words {
			if err == nil || !strings.Contains(err.Error(), w) {
				t.Errorf("%+v: %v: lacks %q", c.o, err, w)
			}
		}
		if left, _ := os.ReadDir(c.o.Dir); len(left) > 0 {
			t.Errorf("%v left %v", err, left)
		}
	}
}

// The seed is a disk with cloud-init's label, whose instance changes with its content.
func TestSeed(t *testing.T) {
	make := func(s Seed) []byte {
		b, err := s.disk()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	if make(Seed{}) != nil {
		t.Error("a disk without content")
	}
	a, b := make(Seed{Hostname: "web"}), make(Seed{Hostname: "db"})
	if !bytes.Equal(a, make(Seed{Hostname: "web"})) || bytes.Equal(a, b) {
		t.Error("the disk is not a function of its content")
	}
	if !bytes.Contains(a, []byte(`"local-hostname": "web"`)) || !bytes.Contains(a, []byte(`"instance-id": "tandem-`)) || !bytes.Contains(a, []byte("#cloud-config\n{}\n")) {
		t.Error("the seed lacks its data")
	}
	if !bytes.Equal(a[16*2048+40:][:6], []byte("cidata")) {
		t.Error("the label is not cidata")
	}
}

// A disk for firmware gets OpenSBI and U-Boot out of the archive's packages.
func TestImportFirmware(t *testing.T) {
	var packages []imagetest.Package
	for _, f := range firmwareFiles {
		packages = append(packages, imagetest.Package{Name: f.pkg, Files: nil})
		packages[len(packages)-1].Files = append(packages[len(packages)-1].Files, imagetest.File("./"+f.file, "the "+f.name))
	}
	a := imagetest.NewArchive(t, packages)
	o := ImportOptions{Dir: filepath.Join(t.TempDir(), "i"), File: cloudDisk(t, gptTable, nil),
		Archive: debian.Options{Mirror: a.Mirror, Keyring: a.Keyring, CacheDir: a.Cache}}
	i, err := Import(context.Background(), o) // nothing but the partition says how it boots
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{i.Firmware: "the firmware", i.Kernel: "the kernel"} {
		if b, err := os.ReadFile(path); err != nil || string(b) != want {
			t.Errorf("%s: %q, %v", path, b, err)
		}
	}
	if i.Initrd != "" || !strings.Contains(fmt.Sprint(i), "U-Boot") {
		t.Errorf("%v", i)
	}
}

// Whatever a disk says: no panic.
func FuzzInspect(f *testing.F) {
	f.Add([]byte(gptTable))
	f.Fuzz(func(t *testing.T, b []byte) {
		commandLine(strings.Fields(string(b)), volume{p: part.Partition{}}, len(b)%2 == 0)
		bootable(sized{bytes.NewReader(b)})
	})
}

type sized struct{ *bytes.Reader }

func (s sized) Size() int64 { return int64(s.Len()) }
