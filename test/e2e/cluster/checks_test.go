// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/notify"
	"tandem/internal/image"
	"tandem/test/lab"
)

// checkedGuest is a protected VM with the guest agent and a web server, and the console that has started that.
type checkedGuest struct {
	*lab.Lab
	con *lab.Console
}

const startWebServer = "mkdir -p /www; echo fine >/www/health; busybox httpd -h /www -p 8000"

func newCheckedGuest(t *testing.T, flags ...string) checkedGuest {
	lab.Binary(t)
	dir, err := lab.CachedImage(image.AMD64, "agent-amd64", "qemu-guest-agent", "--size", "256M")
	if err != nil {
		t.Fatal(err)
	}
	c := lab.NewTwoServers(t, lab.LANNetwork)
	c.Create("db", lab.CopyImage(t, dir), append(flags, "--disk", "replicated", "--timeout", "2s", "--service-address", lab.LANGuest)...)
	c.Until("the guest runs", lab.Patience, func() bool { return c.IsRunning("a", "db") })
	g := checkedGuest{c, c.Console("a", "db")}
	g.con.Expect(lab.Ready)
	g.con.TypeLine(startWebServer)
	c.Protected("db")
	return g
}

// has waits until the VM has these conditions and no others.
func (g checkedGuest) has(ids ...string) {
	g.T.Helper()
	var now []string
	defer func() { g.T.Logf("conditions: %q", now) }()
	g.Until(fmt.Sprintf("db has the conditions %q", ids), 3*time.Minute, func() bool {
		now = nil
		for _, c := range g.VM("w", "db").Conditions {
			now = append(now, c.ID)
		}
		return slices.Equal(now, ids)
	})
}

// awaitMessage passes over other messages, such as those about a daemon that restarts.
func (g checkedGuest) awaitMessage(in *lab.Inbox, status notify.Status, text string) {
	g.T.Helper()
	g.Until("a message with "+text, 3*time.Minute, func() bool {
		at := slices.IndexFunc(in.All()[in.Read:], func(m notify.Message) bool { return m.Status == status && strings.Contains(m.Text, text) })
		in.Read += at + 1
		return at >= 0
	})
}

// A service that hangs is reported although its port accepts connections. Its mute survives the daemons and a move, and hides no
// other check. A power-off is reported unless somebody has asked for it, and a setting starts the VM again.
func TestChecksAndMutes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	g := newCheckedGuest(t, "--check", "http:8000/health,expect=fine,name=web,period=2s", "--check-command", "test -e /www/health,name=file,period=2s")
	awaitOutput(g.Lab, 0, "status", "OK: nothing needs attention", lab.LANGuest)
	in := g.NewInbox()

	g.con.TypeLine("kill -STOP $(busybox pidof busybox httpd)")
	awaitOutput(g.Lab, 2, "status", "CRITICAL: VM db is down", `check-failing:db:web, \d+s`, "does not give the answer within 2s", "tandem console db")
	expectMessage(g.Lab, in, notify.Alert, notify.Down)
	g.Refused("a", "mute check-failing:db:wbe --reason typo", "there is no condition")
	g.Ask("b", "mute", "check-failing:db:web", "--reason", "known")
	g.RestartDaemon("a")
	g.RestartDaemon("b")
	var v client.VMInfo
	g.Until("etcd has its quorum again", lab.Patience, func() bool { v = g.VM("w", "db"); return v.Primary != nil })
	awaitOutput(g.Lab, 0, "migrate db --to "+lab.OtherServer(v.Primary.Node))
	g.has("check-failing:db:web")
	awaitOutput(g.Lab, 0, "status", `\(1 muted\)`, "muted until it ends: known")

	g.con = g.Console("a", "db")
	g.con.TypeLine("rm /www/health")
	awaitOutput(g.Lab, 2, "status", "check-failing:db:file", "the command exits with 1")
	g.awaitMessage(in, notify.Alert, "the check file")
	g.Ask("a", "unmute", "check-failing:db:web")
	g.con.TypeLine("echo fine >/www/health; kill -CONT $(busybox pidof busybox httpd)")
	g.has()
	g.awaitMessage(in, notify.AllClear, "Resolved")

	g.con.TypeLine("poweroff")
	awaitOutput(g.Lab, 1, "status", "WARNING: VM db is off", "powered-off:db", "tandem start db")
	g.awaitMessage(in, notify.Alert, "tandem start db")
	g.Ask("a", "set", "db", "--on-poweroff", "start", "--check", "", "--check-command", "")
	g.has()
	awaitOutput(g.Lab, 0, "events db", "started again, because its guest has powered off")
	g.Ask("b", "shutdown", "db")
	g.has("off:db")
	g.RestartDaemon(g.VM("w", "db").Primary.Node)
	awaitOutput(g.Lab, 0, "status", `OK +VM db +off`)
}

// A check reaches no machine but its own guest. A guest whose check keeps failing is rebooted, if the operator wants that.
func TestChecksStayAtHome(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	g := newCheckedGuest(t, "--check", "http:8000/health,name=web,period=2s", "--on-check-failure", "reboot")
	var other net.Listener
	g.Must(g.Inside(lab.World, func() (err error) {
		other, err = net.Listen("tcp", "10.99.0.1:8000")
		return err
	}))
	defer other.Close()
	go func() {
		if _, err := other.Accept(); err == nil {
			t.Error("a check has reached another machine")
		}
	}()
	g.Ask("a", "set", "db", "--service-address", "10.99.0.1")
	awaitOutput(g.Lab, 2, "status", "does not answer at 10.99.0.1", "check-impossible:db:web", "another machine answers")
	g.Ask("a", "set", "db", "--service-address", lab.LANGuest)
	g.has()

	g.con.TypeLine("rm /www/health")
	g.has("check-failing:db:web")
	g.Until("the guest is rebooted", 3*time.Minute, func() bool {
		return strings.Contains(g.Ask("a", "events", "db"), "rebooted, because the check web fails: the status is 404")
	})
	g.con.Expect(lab.Ready)
	g.con.TypeLine(startWebServer)
	g.has()

	// A pass ends with a reset, however seldom the check is made.
	g.Ask("a", "set", "db", "--check", "http:8000/health,name=web,period=1h")
	g.has()
	g.Ask("a", "reset", "db", "--yes")
	g.has("check-failing:db:web")
}

// Checks get their secret, and nobody else does. A hung agent and a check that only warns are no outage.
func TestSecretsAndWarnings(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const password = `hun'terzq 2&$x`
	g := newCheckedGuest(t)
	g.con.TypeLine(`touch "/www/hun'terzq 2&\$x"`)
	g.Ask("a", "set", "db", "--check", "http:8000/$SECRET,name=web,secret=pw,period=1s", "--check-command", `test -f "/www/$SECRET",name=file,secret=pw,period=1s,timeout=20s`)
	awaitOutput(g.Lab, 1, "status", "check-impossible:db:web", "tandem secret set db pw")
	g.Must(client.NewClient(g.Path("a", "run")).SetSecret(t.Context(), "db", client.SecretRequest{Name: "pw", Value: password}))
	g.has()
	if shown := g.Ask("a", "info", "db", "--format", "json") + g.Ask("a", "events", "db") + g.Ask("a", "secret", "list", "db"); strings.Contains(shown, "terzq") {
		t.Errorf("the secret is shown: %s", shown)
	}
	g.Refused("a", "secret delete db pw", "uses that secret")
	g.Ask("a", "set", "db", "--check", "http:8000/absent,name=web,severity=warning,period=1s")
	g.con.TypeLine("kill -STOP $(busybox pidof qemu-ga)")
	g.has("check-impossible:db:file", "check-warning:db:web")
	g.Refused("a", "mute db --reason upgrade", "--for")
	g.Ask("a", "mute", "db", "--for", "1h", "--reason", "upgrade")
	awaitOutput(g.Lab, 0, "status", `\(2 muted\)`)
}
