// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/test/lab"
)

// A protected guest's kernel panics. The status says so, also after a failover, until the policy is
// changed to reset. The guest then boots again, and its watchdog notices that nobody feeds it.
func TestGuestCrash(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, "none")
	c.Create("db", lab.GuestFor(t, image.AMD64), "--disk", "replicated")
	shows := func(host, command, text string) {
		t.Helper()
		c.Until("tandem "+command+" prints "+text, time.Minute, func() bool {
			out, _, _ := c.Try(host, strings.Fields(command)...)
			return strings.Contains(strings.Join(strings.Fields(out), " "), text)
		})
	}
	shows("a", "info db", "on-crash reset")
	c.Ask("a", "set", "db", "--on-crash", "report")
	con := c.Login("a", "db")
	before := c.Protected("db")
	survivor := before.Backup.Node

	con.TypeLine("echo c >/proc/sysrq-trigger")
	shows(survivor, "list", "not protected: guest crashed")
	shows(survivor, "events db", "the guest has crashed: its kernel panicked; it is not reset")
	c.PowerOff(before.Primary.Node)
	shows(survivor, "events db", "the copy on "+survivor+" is the VM now")
	shows(survivor, "info db", "guest db: down (its kernel panicked)")

	con = c.Console(survivor, "db")
	c.Ask(survivor, "set", "db", "--on-crash", "reset")
	con.Expect(lab.Ready)
	shows(survivor, "list", "not protected: needs backup")

	con.TypeLine("busybox watchdog -T 2 -t 100 /dev/watchdog")
	shows(survivor, "events db", "its watchdog expired (2 times in a row")
}

// A disk whose GRUB script tandem does not understand is imported with firmware, without being asked, and its
// own GRUB chooses the kernel. A panic is noticed under firmware too.
func TestImportWithFirmware(t *testing.T) {
	t.Parallel()
	root, img := lab.GuestFor(t, image.AMD64), filepath.Join(t.TempDir(), "image")
	d := lab.BIOSGRUBDisk(t, "bios-grub-doubt", "ls\n"+lab.GrubLinux)
	d.AddLinux(root)
	if out, diag, code := lab.Tandem(t, "image", "import", d.Finish(), img); code != 0 || !strings.Contains(diag, "through BIOS firmware") {
		t.Fatalf("import: exit code %d: %s%s", code, out, diag)
	}
	p := sit(t, "run", img, "--disk", image.DiskPath(root))
	p.expect(lab.GrubReady)
	p.expect(lab.Ready)
	p.expect("# ")
	p.types("echo c >/proc/sysrq-trigger\r")
	p.expect("the guest has crashed: its kernel panicked; it is not reset")
	p.types("\x01x")
	p.leaves(0)
}
