// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"os"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
)

// After a power cut without a shutdown, a VM starts only when the one with a lower start order answers, and says what it waits for.
func TestStartOrderAfterPowerCut(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, lanNetwork)
	c.create("db", guest(t), "--disk", "replicated", "--start-order", "1", "--check", `tcp:6379,send=PING\r\n,expect=PONG`)
	c.protected("db")
	c.must(os.WriteFile(c.path("firmware"), idleFirmware, 0o644))
	c.ask("a", "create", "app", "--firmware", c.path("firmware"), "--memory", "32M", "--start", "--start-order", "2")
	runs := func() bool { return c.isRunning("a", "app") || c.isRunning("b", "app") }
	c.until("the first start of app", 3*time.Minute, runs)

	c.powerOff(threeMachines...)
	for _, host := range threeMachines {
		c.powerOn(host)
	}
	c.until("app waits", 3*time.Minute, func() bool { return strings.Contains(c.vm("a", "app").Detail, "lower start order") })
	began := time.Now()
	c.until("the start of app", 5*time.Minute, runs)
	t.Logf("app waited %s", spell(time.Since(began)))
	if greet(c.dial(lanGuest+":6379")) == nil {
		t.Error("app runs, and db does not answer")
	}
}
