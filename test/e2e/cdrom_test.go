// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/image"
)

// cdromModules are what Debian's cloud kernel needs for the drive, in the order to load them.
const cdromModules = "scsi_common scsi_mod cdrom sr_mod libata libahci ahci isofs"

// discs makes a guest whose disk has no boot loader, and two images in a directory: boot.iso starts the
// guest's kernel, and data.iso has a file with the text "second". It returns the guest's disk, and a second
// disk that is a tar archive of cdromModules.
func discs(t *testing.T, dir string) (root, modules string) {
	t.Helper()
	img, err := image.Open(guestFor(t, image.AMD64))
	if err != nil {
		t.Fatal(err)
	}
	makeBootableISO(t, filepath.Join(dir, "boot.iso"), fileContent(t, img.Kernel), fileContent(t, img.Initrd), img.Append+" quiet")
	makeISO(t, filepath.Join(dir, "data.iso"), map[string][]byte{"name": []byte("second")})
	var patterns []string
	for _, name := range strings.Fields(cdromModules) {
		patterns = append(patterns, "usr/lib/modules/*/kernel/*/*/"+name+".ko*")
	}
	modules = filepath.Join(t.TempDir(), "modules.tar")
	runTool(t, "tar", "-cf", modules, "-C", writeTree(t, debianFiles(t, []string{"linux-image-" + img.Manifest.KernelVersion}, patterns...)), ".")
	return img.Disk, modules
}

// loadCDROM loads the drivers in a guest of discs, and checks that it has booted from a disc that reads correctly.
func (c *console) loadCDROM(iso string) {
	c.t.Helper()
	c.ask("cd /tmp; busybox tar xf /dev/vdb; for m in "+cdromModules+"; do busybox insmod $m.ko*; done; echo drive=$(ls /dev/sr0)", "drive=/dev/sr0")
	c.ask("sha256sum /dev/sr0", fmt.Sprintf("%x", sha256.Sum256(fileContent(c.t, iso))))
}

// discHolds waits until the guest finds a text in the file on its disc, or "nothing". n makes the answer unique.
func (c *console) discHolds(n int, text string) {
	c.t.Helper()
	c.ask(fmt.Sprintf("echo disc%d=$(mount -r /dev/sr0 /mnt && cat /mnt/name || echo nothing); umount /mnt", n), fmt.Sprintf("disc%d=%s", n, text))
}

// SeaBIOS passes over disks that can't boot, and boots the disc. Linux reads it, sees the changes of tandem
// cdrom, and ejects a disc itself. A recording of all that replays.
func TestCDROM(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	root, modules := discs(t, dir)
	log := filepath.Join(dir, "log")
	c := start(t, "run", "--firmware", "bios", "--disk", root, "--disk", modules, "--cdrom", filepath.Join(dir, "boot.iso"), "--network", "none", "--record", log)
	c.expect(ready)
	c.loadCDROM(filepath.Join(dir, "boot.iso"))
	change := func(want string, args ...string) {
		t.Helper()
		_, diag, code := tandem(t, append([]string{"cdrom", args[0], fmt.Sprint("run:", c.cmd.Process.Pid)}, args[1:]...)...)
		if (code == 0) != (want == "") || !strings.Contains(diag, want) {
			t.Fatalf("tandem cdrom %q: exit code %d, want %q: %s", args, code, want, diag)
		}
	}
	change("", "insert", filepath.Join(dir, "data.iso"))
	c.discHolds(1, "second")
	change("not an ISO image", "insert", modules)
	c.ask("cd /proc/sys/dev/cdrom; echo 0 >autoclose; echo 1 >autoeject; mount -r /dev/sr0 /mnt; umount /mnt; echo 0 >autoeject; echo ejected=$((40+2))", "ejected=42")
	c.discHolds(2, "nothing")
	change("", "insert", filepath.Join(dir, "data.iso"))
	c.discHolds(3, "second")
	change("", "eject")
	c.discHolds(4, "nothing")
	if code := c.powerOff(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	replays(t, log)
}

// A protected VM boots a disc under UEFI. The images are deleted once the cluster has them. A disc that
// was inserted later is still there after a failover, and after a migration to a new backup. A
// snapshot resumes with that disc in tandem run, and with the empty drive that the VM has by then in the cluster.
func TestCDROMInCluster(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	hosts := []string{"n1", "n2", "n3"}
	l := newLab(t, hosts...)
	root, modules := discs(t, l.dir)
	l.start(labWorld, "store", "--listen", "10.99.0.1:10809", "--export", "root="+root, "--export", "modules="+modules, "--state", l.dir)
	l.formCluster(hosts...)
	l.ask("n1", "create", "cd", "--firmware", l.firmwareFor(image.UEFI), "--cdrom", l.path("boot.iso"), "--boot-order", "cdrom", "--memory", "256M", "--ft",
		"--timeout", "2s", "--host", "n1", "--disk", "nbd://10.99.0.1:10809/root", "--disk", "nbd://10.99.0.1:10809/modules", "--start")
	l.protectedOn("n1", "cd")
	l.until(ready, bootTime, func() bool { return l.consolesHave("cd", ready) })
	l.console("n1", "cd").loadCDROM(l.path("boot.iso"))
	l.ask("n3", "cdrom", "insert", "cd", l.path("data.iso"))
	for _, name := range []string{"boot.iso", "data.iso"} {
		if err := os.Remove(l.path(name)); err != nil {
			t.Fatal(err)
		}
	}
	l.ask("n1", "ft", "test-failover", "cd", "--yes")
	l.protectedOn("n1", "cd")
	l.ask("n1", "migrate", "cd", "--to", l.vm("n1", "cd").Backup.Node)
	l.protectedOn("n1", "cd")
	l.console("n1", "cd").discHolds(1, "second")
	l.ask("n1", "snapshot", "create", "cd")
	l.ask("n2", "cdrom", "eject", "cd")
	l.console("n1", "cd").discHolds(2, "nothing")

	machines, _ := filepath.Glob(l.path("*", "state", "snapshots", "cd", "*.disk0"))
	if len(machines) == 0 {
		t.Fatal("there is no snapshot")
	}
	snapshot := strings.TrimSuffix(machines[0], ".disk0")
	alone := start(t, "run", "--snapshot", snapshot, "--disk", l.path("root"), "--disk", l.path("modules"), "--cdrom-dir", l.path("n1", "state", "discs"))
	alone.discHolds(3, "second")
	l.ask("n1", "snapshot", "restore", "cd", filepath.Base(snapshot), "--yes", "--resume")
	l.until("the VM resumes", bootTime, func() bool { return strings.Contains(l.ask("n1", "events", "cd"), "resumes from the snapshot") })
	l.protectedOn("n1", "cd")
	l.console("n1", "cd").discHolds(4, "nothing")
}

// protectedOn waits until a host says that a VM is protected, and returns the host of its primary.
func (l *lab) protectedOn(host, vm string) (primary string) {
	l.t.Helper()
	l.until(vm+" is protected", bootTime, func() bool {
		v := l.vm(host, vm)
		if v.Protected {
			primary = v.Primary.Node
		}
		return v.Protected
	})
	return primary
}
