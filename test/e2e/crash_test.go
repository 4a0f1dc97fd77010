// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/image"
)

// A protected guest's kernel panics. The status says so, also after a failover, until the policy is
// changed to reset. The guest then boots again, and its watchdog notices that nobody feeds it.
func TestGuestCrash(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, "none")
	c.create("db", guestFor(t, image.AMD64), "--disk", "replicated")
	shows := func(host, command, text string) {
		t.Helper()
		c.until("tandem "+command+" prints "+text, time.Minute, func() bool {
			out, _, _ := c.try(host, strings.Fields(command)...)
			return strings.Contains(strings.Join(strings.Fields(out), " "), text)
		})
	}
	shows("a", "info db", "on-crash reset")
	c.ask("a", "set", "db", "--on-crash", "report")
	con := c.login("a", "db")
	before := c.protected("db")
	survivor := before.Backup.Node

	con.typeLine("echo c >/proc/sysrq-trigger")
	shows(survivor, "list", "not protected: guest crashed")
	shows(survivor, "events db", "the guest has crashed: its kernel panicked; it is not reset")
	c.powerOff(before.Primary.Node)
	shows(survivor, "events db", "the copy on "+survivor+" is the VM now")
	shows(survivor, "info db", "guest db: down (its kernel panicked)")

	con = c.console(survivor, "db")
	c.ask(survivor, "set", "db", "--on-crash", "reset")
	con.expect(ready)
	shows(survivor, "list", "not protected: needs backup")

	con.typeLine("busybox watchdog -T 2 -t 100 /dev/watchdog")
	shows(survivor, "events db", "its watchdog expired (2 times in a row")
}

// A disk whose GRUB script tandem does not understand is imported with firmware, without being asked, and its
// own GRUB chooses the kernel. A panic is noticed under firmware too.
func TestImportWithFirmware(t *testing.T) {
	t.Parallel()
	root, img := guestFor(t, image.AMD64), filepath.Join(t.TempDir(), "image")
	d := biosGRUBDisk(t, "bios-grub-doubt", "ls\n"+grubLinux)
	d.addLinux(root)
	if out, diag, code := tandem(t, "image", "import", d.finish(), img); code != 0 || !strings.Contains(diag, "through BIOS firmware") {
		t.Fatalf("import: exit code %d: %s%s", code, out, diag)
	}
	p := sit(t, "run", img, "--disk", image.DiskPath(root))
	p.expect(grubReady)
	p.expect(ready)
	p.expect("# ")
	p.types("echo c >/proc/sysrq-trigger\r")
	p.expect("the guest has crashed: its kernel panicked; it is not reset")
	p.types("\x01x")
	p.leaves(0)
}
