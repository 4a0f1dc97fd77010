// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"os"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/notify"
	"tandem/internal/image"
	"tandem/test/lab"
)

// A guest that reboots from inside gives no message, although its service stays away for a while. The third reboot in a row does.
func TestAlarmOfReboots(t *testing.T) {
	tier.Trial(t)
	c := lab.NewTwoServers(t, lab.LANNetwork)
	c.Create("db", lab.GuestFor(t, image.AMD64), "--disk", "replicated", "--service-port", "8000", "--timeout", "2s", "--append", "tandem.ip="+lab.LANGuest+"/24")
	answers := func(want client.Verdict) {
		t.Helper()
		c.Until("the guest's answer is "+string(want), 3*time.Minute, func() bool { return c.VM("w", "db").GuestAnswers.Verdict == want })
	}
	c.Until("the guest runs", lab.Patience, func() bool { return c.IsRunning("a", "db") })
	con := c.Console("a", "db")
	con.Expect(lab.Ready)
	con.TypeLine("busybox httpd -p 8000; busybox ping -c 1 10.99.0.1") // which shows the guest's address
	c.Protected("db")
	answers(client.Yes)
	in := c.NewInbox()
	reboot := func() {
		con.TypeLine("sync; busybox reboot -f")
		con.Expect(lab.Ready)
	}

	reboot()
	answers(client.No)
	time.Sleep(2 * notify.Settle)
	if early := in.All(); len(early) > 0 {
		c.Fatalf("a reboot has caused a message:\n%s", early[0].Text)
	}
	reboot()
	reboot()
	expectMessage(c, in, notify.Alert, notify.RebootLoop)
}

// A store whose file system fills up gives a message, and an all-clear when it has space again.
func TestAlarmOfFullStore(t *testing.T) {
	tier.Trial(t)
	c := lab.NewTwoServers(t, "none")
	in, disks := c.NewInbox(), c.Path("w", "disks")
	c.Must(os.Mkdir(disks, 0o700))
	c.Run("mount", "-t", "tmpfs", "-o", "size=20M", "tmpfs", disks)
	c.Must(os.WriteFile(c.Path("w", "disks", "db.raw"), make([]byte, 1<<20), 0o644))
	c.Must(os.WriteFile(c.Path("firmware"), idleFirmware, 0o644))
	c.Start("w", "store", "--listen", healthStore, "--dir", disks, "--state", c.Path("w"))
	awaitOutput(c, 0, "create db --firmware "+c.Path("firmware")+" --memory 32M --disk nbd://"+healthStore+"/db")

	c.Must(os.WriteFile(c.Path("w", "disks", "ballast"), make([]byte, 18<<20), 0o644))
	expectMessage(c, in, notify.Alert, notify.LowSpace)
	c.Must(os.Remove(c.Path("w", "disks", "ballast")))
	expectMessage(c, in, notify.AllClear, notify.LowSpace)
}

// A guest whose agent is slow to come back after a reboot causes no message.
func TestAlarmOfSlowAgent(t *testing.T) {
	tier.Trial(t)
	g := newCheckedGuest(t, "--check-command", "true,name=alive,period=2s,timeout=10s")
	g.has()
	in := g.NewInbox()
	g.con.TypeLine("mv /usr/sbin/qemu-ga /; sync; busybox reboot -f")
	g.con.Expect(lab.Ready)
	g.has("check-impossible:db:alive")
	time.Sleep(3 * notify.Settle)
	for _, m := range in.All() {
		t.Errorf("a reboot has caused a message:\n%s", m.Text)
	}
}
