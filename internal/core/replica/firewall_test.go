// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"slices"
	"testing"

	"tandem/internal/core/firewall"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// A backup gets its primary's rules, and drops by them after a failover. What is dropped enters no log.
func TestFirewallFailsOver(t *testing.T) {
	rules, err := firewall.ParseRules([]string{"tcp:443,from=192.0.2.0/24"})
	if err != nil {
		t.Fatal(err)
	}
	eachSeed(t, machinetest.Config(t, 1), func(p *pair) {
		p.protected()
		var after []event.Entry
		p.sinks[p.b] = func(e event.Entry) { after = append(after, e) }
		if p.a.SetRules(rules) != nil || p.b.SetRules(nil) == nil {
			p.t.Fatal("only the primary must take rules")
		}
		p.await("the backup's rules", sim.Second, func() bool { return slices.Equal(firewall.Texts(p.b.Firewall().Rules), firewall.Texts(rules)) })
		p.a.p.Kill()
		p.await("the failover", 10*sim.Second, func() bool { return p.b.Stats().Failovers == 1 })
		p.w.Run(100 * ms)
		for i := range uint16(100) {
			p.vm.LAN.Deliver(numbered(i))
		}
		p.w.Run(100 * ms)
		if got := numbers(after, 1<<62); len(got) > 0 || len(p.b.Firewall().Dropped) == 0 {
			p.t.Errorf("%d frames came in, and %v were dropped", len(got), p.b.Firewall().Dropped)
		}
	}, func(p *pair) { p.sinks = map[*copyOf]func(event.Entry){} })
}
