// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/host/control"
	"tandem/internal/image"
)

// hardwareRecipe is a guest that has the drivers of all models. Debian's cloud kernel lacks e1000e.
var hardwareRecipe = stage.Recipe{Name: "hardware", Arch: image.AMD64, Size: 1 << 30, Packages: []string{"fio", "nvme-cli"},
	Kernel: "linux-image-amd64", Modules: []string{"nvme", "sd_mod", "ahci", "e1000e"}, Prepare: "true"}

var hardwareMade sync.Mutex

func hardwareGuest(t *testing.T) *stage.Guest {
	t.Helper()
	hardwareMade.Lock()
	defer hardwareMade.Unlock()
	g, err := hardwareRecipe.Make(t.Context(), binary(t), image.NewProgress(os.Stderr))
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// diskNames are what Linux calls the first disk on a bus.
var diskNames = map[string]string{"virtio": "/dev/vda", "nvme": "/dev/nvme0n1", "sata": "/dev/sda"}

// trialOnly skips the further cases of a test, which make test has no time for.
func trialOnly(t *testing.T, further bool) {
	t.Helper()
	if further {
		tier.Trial(t)
	}
}

func emptyDisk(t *testing.T, size int64) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "empty.raw")
	runTool(t, "truncate", "-s", fmt.Sprint(size), path)
	return path
}

// succeeds runs a line in the guest's shell once.
func (c *console) succeeds(line string) {
	c.t.Helper()
	c.typeLine(line + `; echo "status"=$?`)
	if status := c.expect("status="); !strings.Contains(status, "status=0") {
		c.t.Fatalf("%s: %s\n%s", line, status, c.tail())
	}
}

const fioVerify = "fio --minimal --name=v --direct=1 --ioengine=libaio --iodepth=32 --rw=randwrite --bsrange=512-2m --verify=crc32c --verify_fatal=1 "

// Linux finds 22 disks, and uses an NVMe disk, a SATA disk and an e1000e card, with and without MSI-X. The run replays.
func TestLinuxOnAllModels(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, interrupts := range []string{"quiet", "pci=nomsi"} {
		t.Run(interrupts, func(t *testing.T) {
			trialOnly(t, interrupts != "quiet")
			log := filepath.Join(t.TempDir(), "log")
			args := []string{"run", copyImage(t, hardwareGuest(t).Image.Dir), "--cpus", "2", "--append", "quiet " + interrupts, "--network", "user,model=e1000e", "--record", log}
			for range 19 {
				args = append(args, "--disk", emptyDisk(t, 1<<20))
			}
			c := start(t, append(args, "--disk", emptyDisk(t, 64<<20)+",bus=nvme", "--disk", emptyDisk(t, 64<<20)+",bus=sata")...)
			c.expect(ready)
			c.ask("echo disks=$(ls /sys/block | grep -c '^[vsn]')", "disks=22")
			c.succeeds("until ip route | grep -q default; do sleep 1; done; busybox ping -c 1 -s 9000 10.77.0.1")
			for _, name := range []string{diskNames["nvme"], diskNames["sata"]} {
				c.succeeds(fioVerify + "--size=16m --filename=" + name)
				c.succeeds(fmt.Sprintf("busybox blkdiscard %[1]s && busybox cmp -n 16777216 %[1]s /dev/zero", name))
			}
			for _, command := range []string{"list", "id-ctrl", "id-ns", "ns-descs", "list-ns", "smart-log", "error-log", "fw-log", "flush",
				"get-feature -f 7", "set-feature -f 6 -V 0", "write-zeroes -c 99", "dsm -d -s 1,9 -b 2,3"} {
				c.succeeds("nvme " + command + " /dev/nvme0n1 >/dev/null")
			}
			c.succeeds("nvme reset /dev/nvme0 && " + fioVerify + "--size=4m --filename=/dev/nvme0n1")
			c.succeeds("! busybox dmesg | grep -iE '(nvme|ata[0-9]|e1000e).*(error|fail|timeout|hang)' | grep -v MSI")
			if code := c.powerOff(); code != 0 {
				t.Fatalf("exit code %d", code)
			}
			replays(t, log)
		})
	}
}

// Both firmwares boot from the first disk, whether it is an NVMe disk or a SATA disk. iPXE, which they load from
// there, gets an address through the e1000e card. The runs replay.
func TestFirmwareOnAllModels(t *testing.T) {
	t.Parallel()
	const script = "#!ipxe\ndhcp && echo address=${net0/ip} driver=${net0/chip}\nshell\n"
	bios := biosGRUBDisk(t, "bios-grub-ipxe", "insmod /linux16.mod\nlinux16 /ipxe\ninitrd16 /script\nboot\n", "ipxe")
	bios.add("ipxe", "usr/lib/ipxe/ipxe.lkrn")
	bios.add("linux16.mod", "usr/lib/grub/i386-pc/linux16.mod")
	bios.addText("script", script)
	uefi := newLoaderDisk(t, "uefi-ipxe", gptTable, "ipxe")
	uefi.add("EFI/BOOT/BOOTX64.EFI", "usr/lib/ipxe/ipxe-amd64.efi")
	uefi.addText("autoexec.ipxe", script)
	for firmware, disk := range map[string]string{"bios": bios.finish(), "uefi": uefi.finish()} {
		for _, buses := range [][2]string{{"sata", "nvme"}, {"nvme", "sata"}} {
			t.Run(firmware+" from "+buses[0], func(t *testing.T) {
				trialOnly(t, firmware != "uefi" || buses[0] != "nvme")
				log := filepath.Join(t.TempDir(), "log")
				p := sit(t, "run", "--firmware", firmware, "--memory", "128M", "--network", "user,model=e1000e", "--record", log,
					"--disk", disk+",bus="+buses[0], "--disk", emptyDisk(t, 1<<20)+",bus="+buses[1])
				p.expect("address=10.77.0.2 driver=82574l")
				p.types("\x01x")
				p.leaves(0)
				replays(t, log)
			})
		}
	}
}

const streamPort = 5001

// withModels boots a VM whose root disk and network card are of some models, and opens a shell in it.
func withModels(t *testing.T, bus, card string) (*troop, *stage.Shell) {
	t.Helper()
	p := newTroop(t, stage.Options{Guest: hardwareGuest(t), Ports: []int{streamPort}, Timeout: 2 * time.Second, DiskOptions: ",bus=" + bus, CardOptions: ",model=" + card,
		Flags: []string{"--append", "quiet root=" + diskNames[bus]}})
	sh, err := p.s.Shell(t.Context(), siegeVM)
	p.must(err)
	t.Cleanup(sh.Close)
	return p, sh
}

// A VM that uses no virtio disk or card fails over while fio writes, and its SSH session goes on.
// Before that, its disk grows.
func TestFailoverOnAllModels(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, bus := range []string{"nvme", "sata"} {
		t.Run(bus, func(t *testing.T) {
			trialOnly(t, bus == "nvme")
			p, sh := withModels(t, bus, "e1000e")
			primary, _ := p.grow(2)
			const larger = 2 << 30
			p.must(control.NewClient(primary.Control()).ResizeDisk(0, larger))
			passes, last := 0, ""
			script := "for i in 1 2 3; do " + fioVerify + "--size=16m --filename=/var/tmp/v >/dev/null || exit 1; echo pass; done; busybox blockdev --getsize64 " + diskNames[bus]
			p.must(sh.Lines(t.Context(), script, func(line string) {
				if last = line; line == "pass" {
					if passes++; passes == 1 {
						time.AfterFunc(300*time.Millisecond, primary.Kill)
					}
				}
			}))
			want := map[string]int64{"nvme": larger, "sata": hardwareRecipe.Size}[bus] // until the guest reboots
			if passes != 3 || !primary.Ended() || last != fmt.Sprint(want) {
				t.Errorf("%d passes, and the disk has %s bytes, want %d; the primary has ended: %v%s", passes, last, want, primary.Ended(), p.s.Diagnostics())
			}
		})
	}
}

// A guest finds its serial number, its clock in local time and a second CD-ROM drive. It sees its link go up and down.
// The run replays.
func TestPCSettings(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	root, modules := discs(t, dir)
	log := filepath.Join(dir, "log")
	c := start(t, "run", "--firmware", "bios", "--disk", root, "--disk", modules, "--cdrom", filepath.Join(dir, "boot.iso"), "--second-cdrom", "empty",
		"--cdrom-dir", dir, "--network", "user,link=down", "--rtc", "Asia/Tokyo", "--serial-number", "VMware-56 4d", "--record", log)
	c.expect(ready)
	c.ask("echo serial=$(cat /sys/class/dmi/id/product_serial).", "serial=VMware-56 4d.")
	c.ask(fmt.Sprintf("echo ahead=$(( ($(cat /sys/class/rtc/rtc0/since_epoch) - %d + 1800) / 3600 ))h", time.Now().Unix()), "ahead=9h")
	name := fmt.Sprint("run:", c.cmd.Process.Pid)
	c.carrier(0)
	runTool(t, binary(t), "link", name, "up")
	c.carrier(1)
	runTool(t, binary(t), "link", name, "down")
	c.carrier(0)
	runTool(t, binary(t), "cdrom", "insert", name, filepath.Join(dir, "data.iso"), "--drive", "1")
	c.ask("cd /tmp; busybox tar xf /dev/vdb; for m in "+cdromModules+"; do busybox insmod $m.ko*; done; echo drives=$(ls /dev/sr? | wc -l)", "drives=2")
	c.ask("for d in /dev/sr?; do mount -r $d /mnt; echo name=$(cat /mnt/name); umount /mnt; done", "name=second")
	if code := c.powerOff(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	replays(t, log)
}

// carrier waits until the guest sees a state of its link.
func (c *console) carrier(want int) {
	c.t.Helper()
	mark := time.Now().UnixNano()
	c.ask(fmt.Sprintf("sleep 0.2; echo %d=$(cat /sys/class/net/eth0/carrier)", mark), fmt.Sprintf("%d=%d", mark, want))
}

// In a cluster, a disk is attached to an empty drive of either bus in a running guest, and a link stays down through
// a failover.
func TestClusterOnAllModels(t *testing.T) {
	tier.Trial(t)
	hosts := []string{"n1", "n2", "n3"}
	l := newLab(t, hosts...)
	l.start(labWorld, "switch", "--listen", "10.99.0.1:7077")
	l.formCluster(hosts...)
	l.ask("n1", "create", "vm", "--image", copyImage(t, hardwareGuest(t).Image.Dir), "--memory", "256M", "--ft", "--start", "--timeout", "5s", "--drives", "0",
		"--append", "quiet root="+diskNames["nvme"], "--disk", "replicated,bus=nvme", "--disk", "empty,bus=sata", "--disk", "empty,bus=nvme",
		"--network", "switch:10.99.0.1:7077,model=e1000e")
	l.protectedOn("n1", "vm")
	l.until(ready, bootTime, func() bool { return l.consolesHave("vm", ready) })
	c := l.console("n1", "vm")
	c.carrier(1)
	for _, name := range []string{"sda", "nvme1n1"} {
		l.ask("n2", "disk", "attach", "vm", "replicated,size=8M")
		c.ask(fmt.Sprintf("echo %s=$(cat /sys/block/%[1]s/size)", name), name+"=16384")
		l.protectedOn("n1", "vm")
	}
	l.ask("n3", "link", "vm", "down")
	l.ask("n1", "ft", "test-failover", "vm", "--yes")
	l.protectedOn("n1", "vm")
	c.carrier(0)
	if got := l.vm("n1", "vm").Spec.Network; !strings.HasSuffix(got, ",model=e1000e,link=down") {
		t.Errorf("the record has the network %q", got)
	}
	l.ask("n3", "link", "vm", "up")
	c.carrier(1)
}
