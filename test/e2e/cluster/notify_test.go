// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cluster/notify"
	"tandem/test/lab"
)

// expectMessage waits for the next message, other than one that resolves only a part, and checks what it has.
func expectMessage(l *lab.Lab, in *lab.Inbox, status notify.Status, kinds ...notify.Kind) notify.Message {
	l.T.Helper()
	var m notify.Message
	for m.Status == "" || m.Status == notify.Resolved {
		l.Until("a message of the status "+string(status), 3*time.Minute, func() bool { return len(in.All()) > in.Read })
		m = in.All()[in.Read]
		in.Read++
		l.T.Logf("%s\n%s", m.Title, m.Text)
		kinds = slices.DeleteFunc(kinds, func(k notify.Kind) bool {
			return slices.ContainsFunc(slices.Concat(m.New, m.Resolved), func(i notify.Item) bool { return i.Kind == k })
		})
	}
	if m.Status != status || len(kinds) > 0 {
		l.Fatalf("the message has the status %s, not %s, or lacks %v", m.Status, status, kinds)
	}
	return m
}

// An outage gives one message and one all-clear, with a quorum and without one.
func TestNotifications(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, "none")
	in := c.NewInbox()
	c.Ask("b", "notify", "test")
	expectMessage(c, in, notify.Test)
	c.Must(os.WriteFile(c.Path("firmware"), idleFirmware, 0o644))
	c.Ask("a", "create", "db", "--firmware", c.Path("firmware"), "--memory", "32M", "--timeout", "1s", "--ft", "--start", "--disk", "replicated", "--disk-size", "1M")
	v := c.Protected("db")
	time.Sleep(5 * time.Second) // the daemons note that it has been protected

	c.PowerOff(v.Primary.Node)
	expectMessage(c, in, notify.Alert, notify.Failover, notify.Outage, notify.Unprotected)
	c.PowerOn(v.Primary.Node)
	expectMessage(c, in, notify.AllClear, notify.Outage, notify.Unprotected)
	time.Sleep(5 * time.Second) // and that all is clear

	c.PowerOff(v.Primary.Node, "w")
	expectMessage(c, in, notify.Alert, notify.Outage, notify.Unprotected)
	c.PowerOn("w")
	c.PowerOn(v.Primary.Node)
	expectMessage(c, in, notify.AllClear, notify.Outage, notify.Unprotected)
}

// Planned reboots, an evacuation and a shutdown of the cluster give no message. The first one is about a host that really fails.
func TestPlannedWorkIsQuiet(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, "none")
	in := c.NewInbox()
	c.Must(os.WriteFile(c.Path("firmware"), idleFirmware, 0o644))
	vm := []string{"--firmware", c.Path("firmware"), "--memory", "32M", "--timeout", "1s", "--start", "--disk", "replicated", "--disk-size", "1M"}
	c.Ask("a", append([]string{"create", "db", "--ft"}, vm...)...)
	c.Ask("a", append([]string{"create", "plain"}, vm...)...)
	hostOfPlain := func() (host string) {
		c.Until("plain runs", 3*time.Minute, func() bool {
			if v := c.VM("w", "plain"); v.Primary != nil && v.Primary.State == "running" {
				host = v.Primary.Node
			}
			return host != ""
		})
		return host
	}
	stayAway := func(machines ...string) {
		c.PowerOff(machines...)
		time.Sleep(2 * notify.Settle)
		for _, m := range machines {
			c.PowerOn(m)
		}
	}
	for _, machine := range []string{c.Protected("db").Primary.Node, "w"} {
		c.Ask(machine, "cluster", "prepare-reboot", "--timeout", "1s")
		stayAway(machine)
		c.Protected("db")
	}
	empty := map[string]string{"a": "b", "b": "a"}[hostOfPlain()]
	c.Ask("a", "cluster", "evacuate", empty, "--force", "--wait", "3m")
	stayAway(empty)
	c.Ask("w", "cluster", "restore", empty)
	c.Protected("db")
	if out, stderr, _ := c.Try("a", "cluster", "shutdown", "--timeout", "1s"); strings.Count(out, "powered off") != 2 { // these guests ignore the button
		c.Fatalf("the shutdown has not ended both VMs: %s%s", out, stderr)
	}
	stayAway("a", "b")
	c.Until("the cluster starts its VMs", 3*time.Minute, func() bool { _, _, code := c.Try("a", "cluster", "start"); return code == 0 })
	c.Protected("db")
	awaitOutput(c, 0, "task list", "shut down all guests", "start the guests")
	host := hostOfPlain()
	time.Sleep(2 * notify.Settle)
	if early := in.All(); len(early) > 0 {
		c.Fatalf("planned work has caused a message:\n%s", early[0].Text)
	}

	c.PowerOff(host)
	expectMessage(c, in, notify.Alert, notify.Down, notify.Outage, notify.Unprotected)
	c.PowerOn(host)
	expectMessage(c, in, notify.Alert, notify.Restarted)
}
