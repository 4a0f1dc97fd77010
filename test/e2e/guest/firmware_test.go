// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	bytesof "encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/test/lab"
)

// firmware returns the path of a file of Debian's packages opensbi and
// u-boot-qemu.
func firmware(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join("/usr/lib", name)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: install the Debian packages opensbi and u-boot-qemu", err)
	}
	return path
}

const (
	openSBI     = "riscv64-linux-gnu/opensbi/generic/"
	uBoot       = "u-boot/qemu-riscv64/"
	uBootSecond = "u-boot/qemu-riscv64_smode/"
)

// OpenSBI, in each of its forms, starts a stock Debian kernel with 1, 2 and 4
// harts; reboot and poweroff go through it.
func TestOpenSBI(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, c := range []struct{ file, harts string }{
		{"fw_dynamic.bin", "1"}, {"fw_dynamic.bin", "2"}, {"fw_dynamic.bin", "4"}, {"fw_dynamic.elf", "2"}, {"fw_jump.bin", "2"},
	} {
		t.Run(c.file+" "+c.harts, func(t *testing.T) {
			trialOnly(t, c.file != "fw_dynamic.bin" || c.harts == "4")
			if bootsByOpenSBI(t, c.file, c.harts) {
				return
			}
			lab.Retry(t, "OpenSBI before 1.3 may have started a hart at a wrong address")
			if !bootsByOpenSBI(t, c.file, c.harts) {
				t.Fatal("Linux has not come up in two tries")
			}
		})
	}
}

var racyOpenSBI = regexp.MustCompile(`OpenSBI v(0|1\.[0-2])\b`)

// bootsByOpenSBI reports whether Linux came up. Versions of OpenSBI before 1.3 may start a second hart before they have
// told it where, in one of about 100 boots here; that one then destroys the kernel before it has a console.
func bootsByOpenSBI(t *testing.T, file, harts string) (up bool) {
	img := lab.GuestFor(t, image.RISCV64)
	vm := lab.Start(t, "run", "--firmware", firmware(t, openSBI+file), "--kernel", img+"/kernel", "--initrd", img+"/initrd",
		"--append", "root=/dev/vda rw console=ttyS0", "--disk", img+"/disk.raw", "--cpus", harts)
	defer func() { _ = vm.Cmd.Process.Kill() }() // which it may have survived
	comes := func() bool {
		mayHang := racyOpenSBI.MatchString(vm.Expect("OpenSBI v")) && harts != "1"
		for _, text := range [...]string{"SBI implementation ID=0x1", lab.Ready} { // not tandem's own
			if !mayHang {
				vm.Expect(text)
			} else if _, ok := vm.Await(text, lab.Patience/3); !ok {
				return false
			}
		}
		return true
	}
	if !comes() {
		return false
	}
	vm.Ask("echo harts=$(nproc)", "harts="+harts)
	if harts == "2" {
		vm.TypeLine("reboot -f")
		if !comes() {
			return false
		}
	}
	if code := vm.PowerOff(); code != 0 {
		t.Errorf("exit code %d after poweroff", code)
	}
	return true
}

// U-Boot comes to its prompt, alone in M-mode and in S-mode over OpenSBI, finds
// disk and network, and ends the VM with the code that it gives the test device.
func TestUBoot(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	over := func(file string) []string {
		return []string{"--firmware", firmware(t, openSBI+"fw_dynamic.bin"), "--kernel", firmware(t, uBootSecond+file)}
	}
	for _, c := range []struct {
		name string
		args []string
	}{
		{"alone", []string{"--firmware", firmware(t, uBoot+"u-boot.bin")}},
		{"alone, ELF", []string{"--firmware", firmware(t, uBoot+"uboot.elf")}},
		{"over OpenSBI", over("u-boot.bin")},
		{"over OpenSBI, ELF", over("uboot.elf")},
	} {
		for _, harts := range []string{"1", "2", "4"} {
			t.Run(c.name+" "+harts, func(t *testing.T) {
				vm := lab.Start(t, append([]string{"run", "--disk", lab.GuestFor(t, image.RISCV64) + "/disk.raw", "--cpus", harts}, c.args...)...)
				vm.Expect("DRAM:  512 MiB")
				vm.Expect("Net:")
				vm.TypeLine("\nversion") // an empty line stops autoboot
				vm.Expect("U-Boot 20")
				vm.TypeLine("virtio info; ls virtio 0 /etc; dhcp; mw.l 0x100000 0x00073333")
				vm.Expect("Capacity: 1024.0 MB")
				vm.Expect("hostname")
				vm.Expect("DHCP client bound to address 10.77.0.2")
				if code := vm.Wait(); code != 7 {
					t.Errorf("exit code %d after 7 for the test device", code)
				}
			})
		}
	}
}

// OpenSBI starts U-Boot, which finds a boot disk and starts Debian from it, as a
// person has it on a board. It has one vCPU, because an old OpenSBI sometimes
// starts a second one at a wrong address. TestOpenSBI covers several.
func TestUBootBootsLinux(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	img := lab.GuestFor(t, image.RISCV64)
	vm := lab.Start(t, "run", "--firmware", firmware(t, openSBI+"fw_dynamic.bin"), "--kernel", firmware(t, uBootSecond+"u-boot.bin"),
		"--disk", bootDisk(t, img), "--disk", img+"/disk.raw", "--cpus", "1")
	for range 2 {
		vm.Expect("Found /extlinux/extlinux.conf")
		vm.Expect("Linux version")
		vm.Expect(lab.Ready)
		vm.Ask("echo up=$((1+1))", "up=2")
		vm.TypeLine("reboot -f")
	}
	vm.Expect("Found /extlinux/extlinux.conf")
}

// bootDisk makes a disk with one partition that U-Boot boots from.
func bootDisk(t *testing.T, img string) string {
	t.Helper()
	dir, disk := t.TempDir(), filepath.Join(t.TempDir(), "boot.raw")
	if err := os.Mkdir(dir+"/extlinux", 0o755); err != nil {
		t.Fatal(err)
	}
	conf := "default debian\nlabel debian\n  kernel /kernel\n  initrd /initrd\n  append root=/dev/vdb rw console=ttyS0\n"
	if err := os.WriteFile(dir+"/extlinux/extlinux.conf", []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"cp", img + "/kernel", img + "/initrd", dir},
		{"mke2fs", "-q", "-t", "ext4", "-d", dir, "-E", "offset=1048576", disk, "96M"},
		{"truncate", "-s", "97M", disk},
	} {
		if b, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", args, err, b)
		}
	}
	const sectors = 1 << 20 / 512 // in a MiB
	entry := []byte{0x80, 0xff, 0xff, 0xff, 0x83, 0xff, 0xff, 0xff}
	entry = bytesof.LittleEndian.AppendUint32(entry, sectors)
	entry = bytesof.LittleEndian.AppendUint32(entry, 96*sectors)
	f, err := os.OpenFile(disk, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for at, b := range map[int64][]byte{446: entry, 510: {0x55, 0xaa}} {
		if _, err := f.WriteAt(b, at); err != nil {
			t.Fatal(err)
		}
	}
	return disk
}
