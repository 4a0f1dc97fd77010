// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"os"
	"strings"
	"testing"
	"time"

	"tandem/test/lab"
)

// After a power cut without a shutdown, a VM starts only when the one with a lower start order answers, and says what it waits for.
func TestStartOrderAfterPowerCut(t *testing.T) {
	t.Parallel()
	c := lab.NewTwoServers(t, lab.LANNetwork)
	c.Create("db", lab.Guest(t), "--disk", "replicated", "--start-order", "1", "--check", `tcp:6379,send=PING\r\n,expect=PONG`)
	c.Protected("db")
	c.Must(os.WriteFile(c.Path("firmware"), idleFirmware, 0o644))
	c.Ask("a", "create", "app", "--firmware", c.Path("firmware"), "--memory", "32M", "--start", "--start-order", "2")
	runs := func() bool { return c.IsRunning("a", "app") || c.IsRunning("b", "app") }
	c.Until("the first start of app", 3*time.Minute, runs)

	c.PowerOff(lab.ThreeMachines...)
	for _, host := range lab.ThreeMachines {
		c.PowerOn(host)
	}
	c.Until("app waits", 3*time.Minute, func() bool { return strings.Contains(c.VM("a", "app").Detail, "lower start order") })
	began := time.Now()
	c.Until("the start of app", 5*time.Minute, runs)
	t.Logf("app waited %s", lab.Spell(time.Since(began)))
	if lab.Greet(c.Dial(lab.LANGuest+":6379")) == nil {
		t.Error("app runs, and db does not answer")
	}
}
