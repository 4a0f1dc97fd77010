// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/test/lab"
)

// cdromModules are what Debian's cloud kernel needs for the drive, in the order to load them.
const cdromModules = "scsi_common scsi_mod cdrom sr_mod libata libahci ahci isofs"

// discs makes a guest whose disk has no boot loader, and two images in a directory: boot.iso starts the
// guest's kernel, and data.iso has a file with the text "second". It returns the guest's disk, and a second
// disk that is a tar archive of cdromModules.
func discs(t *testing.T, dir string) (root, modules string) {
	t.Helper()
	lab.Binary(t)
	// The modules come from the main suite, so the kernel must too.
	from := lab.Must(lab.CachedImage(image.AMD64, "main-suite-amd64", "redis-server", "--security-mirror", "none"))
	img, err := image.Open(lab.CopyImage(t, from))
	if err != nil {
		t.Fatal(err)
	}
	lab.MakeBootableISO(t, filepath.Join(dir, "boot.iso"), lab.FileContent(t, img.Kernel), lab.FileContent(t, img.Initrd), img.Append+" quiet")
	lab.MakeISO(t, filepath.Join(dir, "data.iso"), map[string][]byte{"name": []byte("second")})
	var patterns []string
	for _, name := range strings.Fields(cdromModules) {
		patterns = append(patterns, "usr/lib/modules/*/kernel/*/*/"+name+".ko*")
	}
	modules = filepath.Join(t.TempDir(), "modules.tar")
	lab.RunTool(t, "tar", "-cf", modules, "-C", lab.WriteTree(t, lab.DebianFiles(t, []string{"linux-image-" + img.Manifest.KernelVersion}, patterns...)), ".")
	return img.Disk, modules
}

// loadCDROM loads the drivers in a guest of discs, and checks that it has booted from a disc that reads correctly.
func loadCDROM(c *lab.Console, iso string) {
	c.T.Helper()
	c.Ask("cd /tmp; busybox tar xf /dev/vdb; for m in "+cdromModules+"; do busybox insmod $m.ko*; done; echo drive=$(ls /dev/sr0)", "drive=/dev/sr0")
	c.Ask("sha256sum /dev/sr0", fmt.Sprintf("%x", sha256.Sum256(lab.FileContent(c.T, iso))))
}

// discHolds waits until the guest finds a text in the file on its disc, or "nothing". n makes the answer unique.
func discHolds(c *lab.Console, n int, text string) {
	c.T.Helper()
	c.Ask(fmt.Sprintf("echo disc%d=$(mount -r /dev/sr0 /mnt && cat /mnt/name || echo nothing); umount /mnt", n), fmt.Sprintf("disc%d=%s", n, text))
}

// SeaBIOS passes over disks that can't boot, and boots the disc. Linux reads it, sees the changes of tandem
// cdrom, and ejects a disc itself. A recording of all that replays.
func TestCDROM(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	root, modules := discs(t, dir)
	log := filepath.Join(dir, "log")
	c := lab.Start(t, "run", "--firmware", "bios", "--disk", root, "--disk", modules, "--cdrom", filepath.Join(dir, "boot.iso"), "--network", "none", "--record", log)
	c.Expect(lab.Ready)
	loadCDROM(c, filepath.Join(dir, "boot.iso"))
	change := func(want string, args ...string) {
		t.Helper()
		_, diag, code := lab.Tandem(t, append([]string{"cdrom", args[0], fmt.Sprint("run:", c.Cmd.Process.Pid)}, args[1:]...)...)
		if (code == 0) != (want == "") || !strings.Contains(diag, want) {
			t.Fatalf("tandem cdrom %q: exit code %d, want %q: %s", args, code, want, diag)
		}
	}
	change("", "insert", filepath.Join(dir, "data.iso"))
	discHolds(c, 1, "second")
	change("not an ISO image", "insert", modules)
	c.Ask("cd /proc/sys/dev/cdrom; echo 0 >autoclose; echo 1 >autoeject; mount -r /dev/sr0 /mnt; umount /mnt; echo 0 >autoeject; echo ejected=$((40+2))", "ejected=42")
	discHolds(c, 2, "nothing")
	change("", "insert", filepath.Join(dir, "data.iso"))
	discHolds(c, 3, "second")
	change("", "eject")
	discHolds(c, 4, "nothing")
	if code := c.PowerOff(); code != 0 {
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
	l := lab.New(t, hosts...)
	root, modules := discs(t, l.Dir)
	l.Start(lab.World, "store", "--listen", "10.99.0.1:10809", "--export", "root="+root, "--export", "modules="+modules, "--state", l.Dir)
	l.FormCluster(hosts...)
	l.Ask("n1", "create", "cd", "--firmware", l.FirmwareFor(image.UEFI), "--cdrom", l.Path("boot.iso"), "--boot-order", "cdrom", "--memory", "256M", "--ft",
		"--timeout", "2s", "--host", "n1", "--disk", "nbd://10.99.0.1:10809/root", "--disk", "nbd://10.99.0.1:10809/modules", "--start")
	l.ProtectedOn("n1", "cd")
	l.Until(lab.Ready, lab.BootTime, func() bool { return l.ConsolesHave("cd", lab.Ready) })
	loadCDROM(l.Console("n1", "cd"), l.Path("boot.iso"))
	l.Ask("n3", "cdrom", "insert", "cd", l.Path("data.iso"))
	for _, name := range []string{"boot.iso", "data.iso"} {
		if err := os.Remove(l.Path(name)); err != nil {
			t.Fatal(err)
		}
	}
	l.Ask("n1", "ft", "test-failover", "cd", "--yes")
	l.ProtectedOn("n1", "cd")
	l.Ask("n1", "migrate", "cd", "--to", l.VM("n1", "cd").Backup.Node)
	l.ProtectedOn("n1", "cd")
	discHolds(l.Console("n1", "cd"), 1, "second")
	l.Ask("n1", "snapshot", "create", "cd")
	l.Ask("n2", "cdrom", "eject", "cd")
	discHolds(l.Console("n1", "cd"), 2, "nothing")

	machines, _ := filepath.Glob(l.Path("*", "state", "snapshots", "cd", "*.disk0"))
	if len(machines) == 0 {
		t.Fatal("there is no snapshot")
	}
	snapshot := strings.TrimSuffix(machines[0], ".disk0")
	alone := lab.Start(t, "run", "--snapshot", snapshot, "--disk", l.Path("root"), "--disk", l.Path("modules"), "--cdrom-dir", l.Path("n1", "state", "discs"))
	discHolds(alone, 3, "second")
	l.Ask("n1", "snapshot", "restore", "cd", filepath.Base(snapshot), "--yes", "--resume")
	l.Until("the VM resumes", lab.BootTime, func() bool { return strings.Contains(l.Ask("n1", "events", "cd"), "resumes from the snapshot") })
	l.ProtectedOn("n1", "cd")
	discHolds(l.Console("n1", "cd"), 4, "nothing")
}
