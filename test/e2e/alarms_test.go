// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"os"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/notify"
	"tandem/internal/image"
)

// A guest that reboots from inside gives no message, although its service stays away for a while. The third reboot in a row does.
func TestAlarmOfReboots(t *testing.T) {
	tier.Trial(t)
	c := newTwoServers(t, lanNetwork)
	c.create("db", guestFor(t, image.AMD64), "--disk", "replicated", "--service-port", "8000", "--timeout", "2s", "--append", "tandem.ip="+lanGuest+"/24")
	answers := func(want client.Verdict) {
		t.Helper()
		c.until("the guest's answer is "+string(want), 3*time.Minute, func() bool { return c.vm("w", "db").GuestAnswers.Verdict == want })
	}
	c.until("the guest runs", patience, func() bool { return c.isRunning("a", "db") })
	con := c.console("a", "db")
	con.expect(ready)
	con.typeLine("busybox httpd -p 8000; busybox ping -c 1 10.99.0.1") // which shows the guest's address
	c.protected("db")
	answers(client.Yes)
	in := c.newInbox()
	reboot := func() {
		con.typeLine("sync; busybox reboot -f")
		con.expect(ready)
	}

	reboot()
	answers(client.No)
	time.Sleep(2 * notify.Settle)
	if early := in.all(); len(early) > 0 {
		c.fatalf("a reboot has caused a message:\n%s", early[0].Text)
	}
	reboot()
	reboot()
	c.expectMessage(in, notify.Alert, notify.RebootLoop)
}

// A store whose file system fills up gives a message, and an all-clear when it has space again.
func TestAlarmOfFullStore(t *testing.T) {
	tier.Trial(t)
	c := newTwoServers(t, "none")
	in, disks := c.newInbox(), c.path("w", "disks")
	c.must(os.Mkdir(disks, 0o700))
	c.run("mount", "-t", "tmpfs", "-o", "size=20M", "tmpfs", disks)
	c.must(os.WriteFile(c.path("w", "disks", "db.raw"), make([]byte, 1<<20), 0o644))
	c.must(os.WriteFile(c.path("firmware"), idleFirmware, 0o644))
	c.start("w", "store", "--listen", healthStore, "--folder", disks, "--state", c.path("w"))
	c.awaitOutput(0, "create db --firmware "+c.path("firmware")+" --memory 32M --disk nbd://"+healthStore+"/db")

	c.must(os.WriteFile(c.path("w", "disks", "ballast"), make([]byte, 18<<20), 0o644))
	c.expectMessage(in, notify.Alert, notify.LowSpace)
	c.must(os.Remove(c.path("w", "disks", "ballast")))
	c.expectMessage(in, notify.AllClear, notify.LowSpace)
}

// A guest whose agent is slow to come back after a reboot causes no message.
func TestAlarmOfSlowAgent(t *testing.T) {
	tier.Trial(t)
	g := newCheckedGuest(t, "--check-command", "true,name=alive,period=2s,timeout=10s")
	g.has()
	in := g.newInbox()
	g.con.typeLine("mv /usr/sbin/qemu-ga /; sync; busybox reboot -f")
	g.con.expect(ready)
	g.has("check-impossible:db:alive")
	time.Sleep(3 * notify.Settle)
	for _, m := range in.all() {
		t.Errorf("a reboot has caused a message:\n%s", m.Text)
	}
}
