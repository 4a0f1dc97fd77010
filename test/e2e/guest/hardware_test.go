// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/host/control"
	"tandem/test/lab"
)

// trialOnly skips the further cases of a test, which make test has no time for.
func trialOnly(t *testing.T, further bool) {
	t.Helper()
	if further {
		tier.Trial(t)
	}
}

// Linux finds 22 disks, and uses an NVMe disk, a SATA disk and an e1000e card, with and without MSI-X. The run replays.
func TestLinuxOnAllModels(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, interrupts := range []string{"quiet", "pci=nomsi"} {
		t.Run(interrupts, func(t *testing.T) {
			trialOnly(t, interrupts != "quiet")
			log := filepath.Join(t.TempDir(), "log")
			args := []string{"run", lab.CopyImage(t, lab.HardwareGuest(t).Image.Dir), "--cpus", "2", "--append", "quiet " + interrupts, "--network", "user,model=e1000e", "--record", log}
			for range 19 {
				args = append(args, "--disk", lab.EmptyDisk(t, 1<<20))
			}
			c := lab.Start(t, append(args, "--disk", lab.EmptyDisk(t, 64<<20)+",bus=nvme", "--disk", lab.EmptyDisk(t, 64<<20)+",bus=sata")...)
			c.Expect(lab.Ready)
			c.Ask("echo disks=$(ls /sys/block | grep -c '^[vsn]')", "disks=22")
			c.Succeeds("until ip route | grep -q default; do sleep 1; done; busybox ping -c 1 -s 9000 10.77.0.1")
			for _, name := range []string{lab.DiskNames["nvme"], lab.DiskNames["sata"]} {
				c.Succeeds(lab.FioVerify + "--size=16m --filename=" + name)
				c.Succeeds(fmt.Sprintf("busybox blkdiscard %[1]s && busybox cmp -n 16777216 %[1]s /dev/zero", name))
			}
			for _, command := range []string{"list", "id-ctrl", "id-ns", "ns-descs", "list-ns", "smart-log", "error-log", "fw-log", "flush",
				"get-feature -f 7", "set-feature -f 6 -V 0", "write-zeroes -c 99", "dsm -d -s 1,9 -b 2,3"} {
				c.Succeeds("nvme " + command + " /dev/nvme0n1 >/dev/null")
			}
			c.Succeeds("nvme reset /dev/nvme0 && " + lab.FioVerify + "--size=4m --filename=/dev/nvme0n1")
			c.Succeeds("! busybox dmesg | grep -iE '(nvme|ata[0-9]|e1000e).*(error|fail|timeout|hang)' | grep -v MSI")
			if code := c.PowerOff(); code != 0 {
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
	bios := lab.BIOSGRUBDisk(t, "bios-grub-ipxe", "insmod /linux16.mod\nlinux16 /ipxe\ninitrd16 /script\nboot\n", "ipxe")
	bios.Add("ipxe", "usr/lib/ipxe/ipxe.lkrn")
	bios.Add("linux16.mod", "usr/lib/grub/i386-pc/linux16.mod")
	bios.AddText("script", script)
	uefi := lab.NewLoaderDisk(t, "uefi-ipxe", lab.GptTable, "ipxe")
	uefi.Add("EFI/BOOT/BOOTX64.EFI", "usr/lib/ipxe/ipxe-amd64.efi")
	uefi.AddText("autoexec.ipxe", script)
	for firmware, disk := range map[string]string{"bios": bios.Finish(), "uefi": uefi.Finish()} {
		for _, buses := range [][2]string{{"sata", "nvme"}, {"nvme", "sata"}} {
			t.Run(firmware+" from "+buses[0], func(t *testing.T) {
				trialOnly(t, firmware != "uefi" || buses[0] != "nvme")
				log := filepath.Join(t.TempDir(), "log")
				p := sit(t, "run", "--firmware", firmware, "--memory", "128M", "--network", "user,model=e1000e", "--record", log,
					"--disk", disk+",bus="+buses[0], "--disk", lab.EmptyDisk(t, 1<<20)+",bus="+buses[1])
				p.expect("address=10.77.0.2 driver=82574l")
				p.types("\x01x\x01x")
				p.leaves(0)
				replays(t, log)
			})
		}
	}
}

const streamPort = 5001

// withModels boots a VM whose root disk and network card are of some models, and opens a shell in it.
func withModels(t *testing.T, bus, card string) (*lab.Replicas, *stage.Shell) {
	t.Helper()
	p := lab.NewReplicas(t, stage.Options{Guest: lab.HardwareGuest(t), Ports: []int{streamPort}, Timeout: 2 * time.Second, DiskOptions: ",bus=" + bus, CardOptions: ",model=" + card,
		Flags: []string{"--append", "quiet root=" + lab.DiskNames[bus]}})
	sh, err := p.S.Shell(t.Context(), lab.ReplicasVM)
	p.Must(err)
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
			primary, _ := p.Grow(2)
			const larger = 2 << 30
			p.Must(control.NewClient(primary.Control()).ResizeDisk(0, larger))
			passes, last := 0, ""
			script := "for i in 1 2 3; do " + lab.FioVerify + "--size=16m --filename=/var/tmp/v >/dev/null || exit 1; echo pass; done; busybox blockdev --getsize64 " + lab.DiskNames[bus]
			p.Must(sh.Lines(t.Context(), script, func(line string) {
				if last = line; line == "pass" {
					if passes++; passes == 1 {
						time.AfterFunc(300*time.Millisecond, primary.Kill)
					}
				}
			}))
			want := map[string]int64{"nvme": larger, "sata": lab.HardwareRecipe.Size}[bus] // until the guest reboots
			if passes != 3 || !primary.Ended() || last != fmt.Sprint(want) {
				t.Errorf("%d passes, and the disk has %s bytes, want %d; the primary has ended: %v%s", passes, last, want, primary.Ended(), p.S.Diagnostics())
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
	c := lab.Start(t, "run", "--firmware", "bios", "--disk", root, "--disk", modules, "--cdrom", filepath.Join(dir, "boot.iso"), "--second-cdrom", "empty",
		"--cdrom-dir", dir, "--network", "user,link=down", "--rtc", "Asia/Tokyo", "--serial-number", "VMware-56 4d", "--record", log)
	c.Expect(lab.Ready)
	c.Ask("echo serial=$(cat /sys/class/dmi/id/product_serial).", "serial=VMware-56 4d.")
	c.Ask(fmt.Sprintf("echo ahead=$(( ($(cat /sys/class/rtc/rtc0/since_epoch) - %d + 1800) / 3600 ))h", time.Now().Unix()), "ahead=9h")
	name := fmt.Sprint("run:", c.Cmd.Process.Pid)
	carrier(c, 0)
	lab.RunTool(t, lab.Binary(t), "link", name, "up")
	carrier(c, 1)
	lab.RunTool(t, lab.Binary(t), "link", name, "down")
	carrier(c, 0)
	lab.RunTool(t, lab.Binary(t), "cdrom", "insert", name, filepath.Join(dir, "data.iso"), "--drive", "1")
	c.Ask("cd /tmp; busybox tar xf /dev/vdb; for m in "+cdromModules+"; do busybox insmod $m.ko*; done; echo drives=$(ls /dev/sr? | wc -l)", "drives=2")
	c.Ask("for d in /dev/sr?; do mount -r $d /mnt; echo name=$(cat /mnt/name); umount /mnt; done", "name=second")
	if code := c.PowerOff(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	replays(t, log)
}

// carrier waits until the guest sees a state of its link.
func carrier(c *lab.Console, want int) {
	c.T.Helper()
	mark := time.Now().UnixNano()
	c.Ask(fmt.Sprintf("sleep 0.2; echo %d=$(cat /sys/class/net/eth0/carrier)", mark), fmt.Sprintf("%d=%d", mark, want))
}

// In a cluster, a disk is attached to an empty drive of either bus in a running guest, and a link stays down through
// a failover.
func TestClusterOnAllModels(t *testing.T) {
	tier.Trial(t)
	hosts := []string{"n1", "n2", "n3"}
	l := lab.New(t, hosts...)
	l.Start(lab.World, "switch", "--listen", "10.99.0.1:7077")
	l.FormCluster(hosts...)
	l.Ask("n1", "create", "vm", "--image", lab.CopyImage(t, lab.HardwareGuest(t).Image.Dir), "--memory", "256M", "--ft", "--start", "--timeout", "5s", "--drives", "0",
		"--append", "quiet root="+lab.DiskNames["nvme"], "--disk", "replicated,bus=nvme", "--disk", "empty,bus=sata", "--disk", "empty,bus=nvme",
		"--network", "switch:10.99.0.1:7077,model=e1000e")
	l.ProtectedOn("n1", "vm")
	l.Until(lab.Ready, lab.BootTime, func() bool { return l.ConsolesHave("vm", lab.Ready) })
	c := l.Console("n1", "vm")
	carrier(c, 1)
	for _, name := range []string{"sda", "nvme1n1"} {
		l.Ask("n2", "disk", "attach", "vm", "replicated,size=8M")
		c.Ask(fmt.Sprintf("echo %s=$(cat /sys/block/%[1]s/size)", name), name+"=16384")
		l.ProtectedOn("n1", "vm")
	}
	l.Ask("n3", "link", "vm", "down")
	l.Ask("n1", "ft", "test-failover", "vm", "--yes")
	l.ProtectedOn("n1", "vm")
	carrier(c, 0)
	if got := l.VM("n1", "vm").Spec.Network; !strings.HasSuffix(got, ",model=e1000e,link=down") {
		t.Errorf("the record has the network %q", got)
	}
	l.Ask("n3", "link", "vm", "up")
	carrier(c, 1)
}
