// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"tandem/notify"
)

// inbox is a webhook on the LAN.
type inbox struct {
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

// An outage gives one message and one all-clear, with a quorum and without one.
func TestNotifications(t *testing.T) {
	t.Parallel()
	c := newTwoServers(t, "none")
	const address = "10.99.0.1:8080"
	var ln net.Listener
	c.must(c.inside(labWorld, func() (err error) { ln, err = net.Listen("tcp", address); return err }))
	defer ln.Close()
	in := &inbox{}
	go func() { _ = http.Serve(ln, in) }()
	seen := 0
	expect := func(status notify.Status, kinds ...notify.Kind) {
		t.Helper()
		c.until("a message of the status "+string(status), 3*time.Minute, func() bool { return len(in.all()) > seen })
		m := in.all()[seen]
		seen++
		t.Logf("%s\n%s", m.Title, m.Text)
		missing := slices.DeleteFunc(kinds, func(k notify.Kind) bool {
			return slices.ContainsFunc(slices.Concat(m.New, m.Resolved), func(i notify.Item) bool { return i.Kind == k })
		})
		if m.Status != status || len(missing) > 0 {
			c.fatalf("the message has the status %s, not %s, or lacks %v", m.Status, status, missing)
		}
	}
	c.ask("a", "notify", "add", "chat", "--webhook", "http://"+address+"/hook")
	c.ask("b", "notify", "test")
	expect(notify.Test)
	c.must(os.WriteFile(c.path("firmware"), idleFirmware, 0o644))
	c.ask("a", "create", "db", "--firmware", c.path("firmware"), "--memory", "32M", "--timeout", "1s", "--ft", "--start", "--disk", "replicated", "--disk-size", "1M")
	v := c.protected("db")
	time.Sleep(5 * time.Second) // the daemons note that it has been protected

	c.powerOff(v.Primary.Node)
	expect(notify.Alert, notify.Failover, notify.Outage, notify.Unprotected)
	c.powerOn(v.Primary.Node)
	expect(notify.AllClear, notify.Outage, notify.Unprotected)
	time.Sleep(5 * time.Second) // and that all is clear

	c.powerOff(v.Primary.Node, "w")
	expect(notify.Alert, notify.Outage, notify.Unprotected)
	c.powerOn("w")
	c.powerOn(v.Primary.Node)
	expect(notify.AllClear, notify.Outage, notify.Unprotected)
}
