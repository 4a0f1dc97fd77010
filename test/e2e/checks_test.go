// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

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
)

// checkedGuest is a protected VM with the guest agent and a web server, and the console that has started that.
type checkedGuest struct {
	*lab
	con *console
}

const startWebServer = "mkdir -p /www; echo fine >/www/health; busybox httpd -h /www -p 8000"

func newCheckedGuest(t *testing.T, flags ...string) checkedGuest {
	binary(t)
	dir, err := cachedImage(image.AMD64, "agent-amd64", "qemu-guest-agent", "--size", "256M")
	if err != nil {
		t.Fatal(err)
	}
	c := newTwoServers(t, lanNetwork)
	c.create("db", copyImage(t, dir), append(flags, "--disk", "replicated", "--timeout", "2s", "--service-address", lanGuest)...)
	c.until("the guest runs", patience, func() bool { return c.isRunning("a", "db") })
	g := checkedGuest{c, c.console("a", "db")}
	g.con.expect(ready)
	g.con.typeLine(startWebServer)
	c.protected("db")
	return g
}

// has waits until the VM has these conditions and no others.
func (g checkedGuest) has(ids ...string) {
	g.t.Helper()
	var now []string
	defer func() { g.t.Logf("conditions: %q", now) }()
	g.until(fmt.Sprintf("db has the conditions %q", ids), 3*time.Minute, func() bool {
		now = nil
		for _, c := range g.vm("w", "db").Conditions {
			now = append(now, c.ID)
		}
		return slices.Equal(now, ids)
	})
}

// awaitMessage passes over other messages, such as those about a daemon that restarts.
func (g checkedGuest) awaitMessage(in *inbox, status notify.Status, text string) {
	g.t.Helper()
	g.until("a message with "+text, 3*time.Minute, func() bool {
		at := slices.IndexFunc(in.all()[in.read:], func(m notify.Message) bool { return m.Status == status && strings.Contains(m.Text, text) })
		in.read += at + 1
		return at >= 0
	})
}

// A service that hangs is reported although its port accepts connections. Its mute survives the daemons and a move, and hides no
// other check. A power-off is reported unless somebody has asked for it, and a setting starts the VM again.
func TestChecksAndMutes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	g := newCheckedGuest(t, "--check", "http:8000/health,expect=fine,name=web,period=2s", "--check-command", "test -e /www/health,name=file,period=2s")
	g.awaitOutput(0, "status", "OK: nothing needs attention", lanGuest)
	in := g.newInbox()

	g.con.typeLine("kill -STOP $(busybox pidof busybox httpd)")
	g.awaitOutput(2, "status", "CRITICAL: VM db is down", `check-failing:db:web, \d+s`, "does not give the answer within 2s", "tandem console db")
	g.expectMessage(in, notify.Alert, notify.Down)
	g.refused("a", "mute check-failing:db:wbe --reason typo", "there is no condition")
	g.ask("b", "mute", "check-failing:db:web", "--reason", "known")
	g.restartDaemon("a")
	g.restartDaemon("b")
	var v client.VMInfo
	g.until("etcd has its quorum again", patience, func() bool { v = g.vm("w", "db"); return v.Primary != nil })
	g.awaitOutput(0, "migrate db --to "+otherServer(v.Primary.Node))
	g.has("check-failing:db:web")
	g.awaitOutput(0, "status", `\(1 muted\)`, "muted until it ends: known")

	g.con = g.console("a", "db")
	g.con.typeLine("rm /www/health")
	g.awaitOutput(2, "status", "check-failing:db:file", "the command exits with 1")
	g.awaitMessage(in, notify.Alert, "the check file")
	g.ask("a", "unmute", "check-failing:db:web")
	g.con.typeLine("echo fine >/www/health; kill -CONT $(busybox pidof busybox httpd)")
	g.has()
	g.awaitMessage(in, notify.AllClear, "Resolved")

	g.con.typeLine("poweroff")
	g.awaitOutput(1, "status", "WARNING: VM db is off", "powered-off:db", "tandem start db")
	g.awaitMessage(in, notify.Alert, "tandem start db")
	g.ask("a", "set", "db", "--on-poweroff", "start", "--check", "", "--check-command", "")
	g.has()
	g.awaitOutput(0, "events db", "started again, because its guest has powered off")
	g.ask("b", "shutdown", "db")
	g.has("off:db")
	g.restartDaemon(g.vm("w", "db").Primary.Node)
	g.awaitOutput(0, "status", `OK +VM db +off`)
}

// A check reaches no machine but its own guest. A guest whose check keeps failing is rebooted, if the operator wants that.
func TestChecksStayAtHome(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	g := newCheckedGuest(t, "--check", "http:8000/health,name=web,period=2s", "--on-check-failure", "reboot")
	var other net.Listener
	g.must(g.inside(labWorld, func() (err error) {
		other, err = net.Listen("tcp", "10.99.0.1:8000")
		return err
	}))
	defer other.Close()
	go func() {
		if _, err := other.Accept(); err == nil {
			t.Error("a check has reached another machine")
		}
	}()
	g.ask("a", "set", "db", "--service-address", "10.99.0.1")
	g.awaitOutput(2, "status", "does not answer at 10.99.0.1", "check-impossible:db:web", "another machine answers")
	g.ask("a", "set", "db", "--service-address", lanGuest)
	g.has()

	g.con.typeLine("rm /www/health")
	g.has("check-failing:db:web")
	g.until("the guest is rebooted", 3*time.Minute, func() bool {
		return strings.Contains(g.ask("a", "events", "db"), "rebooted, because the check web fails: the status is 404")
	})
	g.con.expect(ready)
	g.con.typeLine(startWebServer)
	g.has()

	// A pass ends with a reset, however seldom the check is made.
	g.ask("a", "set", "db", "--check", "http:8000/health,name=web,period=1h")
	g.has()
	g.ask("a", "reset", "db")
	g.has("check-failing:db:web")
}

// Checks get their secret, and nobody else does. A hung agent and a check that only warns are no outage.
func TestSecretsAndWarnings(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const password = `hun'ter 2&$x`
	g := newCheckedGuest(t)
	g.con.typeLine(`touch "/www/hun'ter 2&\$x"`)
	g.ask("a", "set", "db", "--check", "http:8000/$SECRET,name=web,secret=pw,period=1s", "--check-command", `test -f "/www/$SECRET",name=file,secret=pw,period=1s,timeout=20s`)
	g.awaitOutput(1, "status", "check-impossible:db:web", "tandem secret set db pw")
	g.must(client.NewClient(g.path("a", "run")).SetSecret(t.Context(), "db", client.SecretRequest{Name: "pw", Value: password}))
	g.has()
	if shown := g.ask("a", "info", "db", "--format", "json") + g.ask("a", "events", "db") + g.ask("a", "secret", "list", "db"); strings.Contains(shown, "ter 2") {
		t.Errorf("the secret is shown: %s", shown)
	}
	g.refused("a", "secret delete db pw", "uses that secret")
	g.ask("a", "set", "db", "--check", "http:8000/absent,name=web,severity=warning,period=1s")
	g.con.typeLine("kill -STOP $(busybox pidof qemu-ga)")
	g.has("check-impossible:db:file", "check-warning:db:web")
	g.refused("a", "mute db --reason upgrade", "--for")
	g.ask("a", "mute", "db", "--for", "1h", "--reason", "upgrade")
	g.awaitOutput(0, "status", `\(2 muted\)`)
}
