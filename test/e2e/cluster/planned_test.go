// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// The events and the report call a test planned, and a power cut right after it a failure. The dead server's copy is not shown as cloning.
func TestPowerCutAfterTest(t *testing.T) {
	tier.Long(t)
	l := lab.NewTwoServers(t, lab.LANNetwork)
	l.Create("db", lab.CopyImage(t, lab.Must(lab.SmallRedis())), "--disk", "replicated")
	victim := lab.OtherServer(l.Protected("db").Primary.Node)
	survivor := lab.OtherServer(victim)
	l.Ask(survivor, "ft", "test-failover", "db", "--yes")
	l.Protected("db")
	awaitFailover := func(planned bool) {
		l.Until("the failover in the report", time.Minute, func() bool {
			pauses := reportOf(l, survivor).VMs[0].Pauses
			return slices.ContainsFunc(pauses, func(p client.Pause) bool { return p.Kind == client.PauseFailover && p.Planned == planned })
		})
	}
	awaitFailover(true)
	l.PowerOff(victim)
	l.AwaitDown(victim)
	if b := l.VM(survivor, "db").Backup; b != nil && b.State == "cloning" {
		t.Errorf("the backup on %s is cloning", b.Node)
	}
	awaitFailover(false)
	if events := l.Ask(survivor, "events", "db"); strings.Count(events, "(a planned test)") != 1 {
		t.Errorf("the events are\n%s", events)
	}
}
