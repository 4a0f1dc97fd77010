// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cluster/notify"
)

// inbox is a webhook on the LAN.
type inbox struct {
	read int // by expectMessage

	mu       sync.Mutex
	messages []notify.Message
}

func (in *inbox) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var m notify.Message
	if json.NewDecoder(r.Body).Decode(&m) == nil {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.messages = append(in.messages, m)
	}
}

func (in *inbox) all() []notify.Message {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.messages)
}

// newInbox starts a webhook, and has the cluster notify it.
func (l *lab) newInbox() *inbox {
	l.t.Helper()
	const address = "10.99.0.1:8080"
	var ln net.Listener
	l.must(l.inside(labWorld, func() (err error) { ln, err = net.Listen("tcp", address); return err }))
	l.t.Cleanup(func() { ln.Close() })
	in := &inbox{}
	go func() { _ = http.Serve(ln, in) }()
	l.ask("a", "notify", "add", "chat", "--webhook", "http://"+address+"/hook")
	return in
}

// expectMessage waits for the next message, other than one that resolves only a part, and checks what it has.
func (l *lab) expectMessage(in *inbox, status notify.Status, kinds ...notify.Kind) notify.Message {
	l.t.Helper()
	var m notify.Message
	for m.Status == "" || m.Status == notify.Resolved {
		l.until("a message of the status "+string(status), 3*time.Minute, func() bool { return len(in.all()) > in.read })
		m = in.all()[in.read]
		in.read++
		l.t.Logf("%s\n%s", m.Title, m.Text)
		kinds = slices.DeleteFunc(kinds, func(k notify.Kind) bool {
			return slices.ContainsFunc(slices.Concat(m.New, m.Resolved), func(i notify.Item) bool { return i.Kind == k })
		})
	}
	if m.Status != status || len(kinds) > 0 {
		l.fatalf("the message has the status %s, not %s, or lacks %v", m.Status, status, kinds)
	}
	return m
}

// An outage gives one message and one all-clear, with a quorum and without one.
func TestNotifications(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, "none")
	in := c.newInbox()
	c.ask("b", "notify", "test")
	c.expectMessage(in, notify.Test)
	c.must(os.WriteFile(c.path("firmware"), idleFirmware, 0o644))
	c.ask("a", "create", "db", "--firmware", c.path("firmware"), "--memory", "32M", "--timeout", "1s", "--ft", "--start", "--disk", "replicated", "--disk-size", "1M")
	v := c.protected("db")
	time.Sleep(5 * time.Second) // the daemons note that it has been protected

	c.powerOff(v.Primary.Node)
	c.expectMessage(in, notify.Alert, notify.Failover, notify.Outage, notify.Unprotected)
	c.powerOn(v.Primary.Node)
	c.expectMessage(in, notify.AllClear, notify.Outage, notify.Unprotected)
	time.Sleep(5 * time.Second) // and that all is clear

	c.powerOff(v.Primary.Node, "w")
	c.expectMessage(in, notify.Alert, notify.Outage, notify.Unprotected)
	c.powerOn("w")
	c.powerOn(v.Primary.Node)
	c.expectMessage(in, notify.AllClear, notify.Outage, notify.Unprotected)
}

// Planned reboots, an evacuation and a shutdown of the cluster give no message. The first one is about a host that really fails.
func TestPlannedWorkIsQuiet(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, "none")
	in := c.newInbox()
	c.must(os.WriteFile(c.path("firmware"), idleFirmware, 0o644))
	vm := []string{"--firmware", c.path("firmware"), "--memory", "32M", "--timeout", "1s", "--start", "--disk", "replicated", "--disk-size", "1M"}
	c.ask("a", append([]string{"create", "db", "--ft"}, vm...)...)
	c.ask("a", append([]string{"create", "plain"}, vm...)...)
	hostOfPlain := func() (host string) {
		c.until("plain runs", 3*time.Minute, func() bool {
			if v := c.vm("w", "plain"); v.Primary != nil && v.Primary.State == "running" {
				host = v.Primary.Node
			}
			return host != ""
		})
		return host
	}
	stayAway := func(machines ...string) {
		c.powerOff(machines...)
		time.Sleep(2 * notify.Settle)
		for _, m := range machines {
			c.powerOn(m)
		}
	}
	for _, machine := range []string{c.protected("db").Primary.Node, "w"} {
		c.ask(machine, "cluster", "prepare-reboot", "--timeout", "1s")
		stayAway(machine)
		c.protected("db")
	}
	empty := map[string]string{"a": "b", "b": "a"}[hostOfPlain()]
	c.ask("a", "cluster", "evacuate", empty, "--force", "--wait", "3m")
	stayAway(empty)
	c.ask("w", "cluster", "restore", empty)
	c.protected("db")
	if out, stderr, _ := c.try("a", "cluster", "shutdown", "--timeout", "1s"); strings.Count(out, "powered off") != 2 { // these guests ignore the button
		c.fatalf("the shutdown has not ended both VMs: %s%s", out, stderr)
	}
	stayAway("a", "b")
	c.until("the cluster starts its VMs", 3*time.Minute, func() bool { _, _, code := c.try("a", "cluster", "start"); return code == 0 })
	c.protected("db")
	c.awaitOutput(0, "task list", "shut down all guests", "start the guests")
	host := hostOfPlain()
	time.Sleep(2 * notify.Settle)
	if early := in.all(); len(early) > 0 {
		c.fatalf("planned work has caused a message:\n%s", early[0].Text)
	}

	c.powerOff(host)
	c.expectMessage(in, notify.Alert, notify.Down, notify.Outage, notify.Unprotected)
	c.powerOn(host)
	c.expectMessage(in, notify.Alert, notify.Restarted)
}
