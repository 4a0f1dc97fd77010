// SPDX-License-Identifier: Apache-2.0

package vopr

import (
	"testing"

	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

const farTrip = 20 * ms

// farApart returns a protected VM whose hosts are a round trip of farTrip apart, give or take a fifth. Its one client
// stores values, and each store takes two flushes.
func farApart(t *testing.T, checkpoints, flushesWait bool) (*cluster, *vm) {
	guest := machinetest.Service(t, 1, "-DFLUSHES=2")
	guest.Version, guest.Checkpoints = machine.Version, checkpoints
	c := &cluster{w: sim.New(1), guest: guest, home: map[*sim.Process]*host{}, res: &Result{}, calm: true}
	c.w.Trace, c.w.Mark = c.say, c.res.Marks.Add
	c.plan = plan{hosts: 2, vms: 1, clients: 1, keys: 1, think: ms, timeout: 300 * ms, hashEvery: 100 * ms, look: 100 * ms, patience: sim.Second,
		disk: event.ReplicatedFlush, managed: true, onlyStores: true, flushesWait: flushesWait}
	c.build()
	c.net.Delay = [2]world.Time{farTrip / 2 * 4 / 5, farTrip / 2 * 6 / 5}
	c.rest()
	return c, c.vms[0]
}

// A commit of two flushes takes one round trip and one checkpoint. With flush=wait it takes three of each. The
// jitter causes no failover.
func TestCommitCosts(t *testing.T) {
	const commits = 100
	for _, row := range []struct {
		name                     string
		checkpoints, flushesWait bool
		least, most              float64
	}{
		{"replay", false, false, 0.95, 1.5}, {"replay, flush=wait", false, true, 2.9, 4},
		{"checkpoints", true, false, 0.95, 1.5}, {"checkpoints, flush=wait", true, true, 2.9, 4},
	} {
		c, v := farApart(t, row.checkpoints, row.flushesWait)
		on, client := v.primary(), v.clients[0]
		before, answered := on.Stats(), client.answered
		if !c.w.RunUntil(minute, func() bool { return client.answered == answered+commits }) || v.primary() != on || !v.protected() {
			t.Fatalf("%s: the pair did not last\n%s", row.name, v.describe())
		}
		var waited int64
		for _, op := range client.past[answered:] {
			waited += op.Return - op.Call
		}
		after := on.Stats()
		trips := float64(waited) / commits / float64(farTrip)
		checkpoints := float64(after.Checkpoints.Count-before.Checkpoints.Count) / commits
		t.Logf("%s: %.2f round trips, %.2f checkpoints and %.2f waits of the guest for each commit", row.name, trips, checkpoints, float64(after.FlushWaits-before.FlushWaits)/commits)
		if trips < row.least || trips > row.most || row.checkpoints && (checkpoints < row.least || checkpoints > row.most) {
			t.Errorf("%s: both should be between %v and %v", row.name, row.least, row.most)
		}
		for _, rule := range c.broken() {
			t.Errorf("%s: %s", row.name, rule)
		}
	}
}
