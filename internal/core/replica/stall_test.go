// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"strings"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// hang is the limit in these tests, which is shorter than the default so that they are quick.
const hang = 2 * sim.Second

func impatient(p *pair) { managed(p); p.hang = hang }

// stutter lets the disks of some copies hang again and again, until something holds or the time is up.
func (p *pair) stutter(stall, pause, total world.Time, until func() bool, copies ...*copyOf) bool {
	set := func(down bool) {
		for _, c := range copies {
			c.site.Own.Down = down
		}
	}
	defer set(false)
	for end := p.w.Now() + total; p.w.Now() < end; {
		if set(true); p.w.RunUntil(stall, until) {
			return true
		}
		if set(false); p.w.RunUntil(pause, until) {
			return true
		}
	}
	return false
}

// A primary whose disk hangs, for good or again and again, leaves the VM to its backup.
func TestHungDiskFailsOver(t *testing.T) {
	for _, stall := range []world.Time{10 * hang, hang * 2 / 5} {
		eachSeed(t, managedDisks(t), func(p *pair) {
			p.protected()
			if !p.stutter(stall, 20*ms, 3*hang, func() bool { return p.b.state() == ft.Solo }, p.a) || !p.a.saw(report.Trouble, "hangs") {
				p.t.Fatalf("no failover\n%s", p.describe())
			}
			p.goesOn(p.b)
			p.check()
		}, impatient)
	}
}

// A backup that holds the primary back is dropped with the reason, well before the channel would give it up.
func TestLaggardIsDropped(t *testing.T) {
	for _, c := range []struct {
		want replica.Stall
		sick func(p *pair, dropped func() bool) bool
	}{
		{replica.StallHost, func(p *pair, dropped func() bool) bool { return p.stutter(hang, 0, hang, dropped, p.b) }},
		{replica.StallHost, func(p *pair, dropped func() bool) bool { return p.stutter(hang*2/5, 20*ms, 2*hang, dropped, p.b) }},
		{replica.StallHost, func(p *pair, dropped func() bool) bool {
			p.b.stepCost = 20_000
			return p.w.RunUntil(4*hang, dropped)
		}},
		{replica.StallChannel, func(p *pair, dropped func() bool) bool {
			p.link.Only = func(from, _ *sim.Process) (streams, beats bool) { return from == p.a.p, false } // large packets are lost
			return p.w.RunUntil(hang, dropped)
		}},
	} {
		eachSeed(t, managedDisks(t), func(p *pair) {
			p.protected()
			p.progress(5)
			if !c.sick(p, func() bool { return p.a.state() == ft.Solo }) || p.a.Laggard() != (replica.Laggard{Name: "b", Why: c.want}) {
				p.t.Fatalf("dropped %+v, want it dropped because %s\n%s", p.a.Laggard(), c.want, p.describe())
			}
			p.goesOn(p.a)
			if p.current(p.b) {
				p.t.Error("the dropped backup's disk is current")
			}
			p.check()
		}, impatient)
	}
}

// If both disks hang, nothing moves and nobody is dropped, but the primary reports it.
func TestEquallySickHostsStay(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		// Otherwise one disk could have finished a request at which the other hangs.
		p.await("idle disks", sim.Second, func() bool {
			a, b := p.a.Machine(), p.b.Machine()
			return len(a.PendingDisk())+len(b.PendingDisk()) == 0 && a.LastOutput() == b.LastOutput()
		})
		p.a.site.Own.Down, p.b.site.Own.Down = true, true
		p.w.Run(2 * hang)
		if p.a.state() != ft.Protected || !strings.Contains(p.a.DiskTrouble().Text, "has not answered") {
			p.t.Fatalf("the trouble is %q\n%s", p.a.DiskTrouble().Text, p.describe())
		}
	}, impatient)
}

// Drives that are slow, or stall now and then, cost neither the backup nor a failover.
func TestBusyDisksAreTolerated(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		for _, c := range p.copies {
			normal := c.site.Own.Delay
			c.site.Own.Delay = [2]world.Time{10 * ms, 20 * ms}
			changed := func() bool { return p.a.state() != ft.Protected }
			if p.w.RunUntil(2*hang, changed) {
				p.t.Fatalf("a slow disk\n%s", p.describe())
			}
			if c.site.Own.Delay = normal; p.stutter(hang/4, hang*3/4, hang, changed, c) {
				p.t.Fatalf("a disk that stalls now and then\n%s", p.describe())
			}
		}
	}, impatient)
}

// A backup with a fifth of the primary's speed slows the guest down, and keeps its place (paper §3.2).
func TestSlowBackupIsKept(t *testing.T) {
	eachSeed(t, machinetest.Config(t, 3), func(p *pair) {
		p.a.stepCost, p.b.stepCost = 2000, 10_000 // from the start, because a sudden hundredfold slowdown looks like a stall
		p.protected()
		if p.w.RunUntil(4*hang, func() bool { return p.a.state() != ft.Protected }) || p.a.Stats().Slowed < hang {
			p.t.Errorf("it was dropped, or the guest was slowed for only %d ms\n%s", p.a.Stats().Slowed/ms, p.describe())
		}
	}, func(p *pair) { p.hang = hang })
}

// A primary that is told to yield does so although its disk hangs, unless the backup stalls too.
func TestYield(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		p.b.site.Own.Down = true
		p.w.Run(700 * ms)
		if p.a.Yield("no LAN") == nil {
			p.t.Fatal("it yields to a backup whose disk hangs")
		}
		p.b.site.Own.Down = false
		p.progress(5)
		p.a.site.Own.Down = true
		p.w.Run(50 * ms)
		p.ask(p.a, func() error { return p.a.Yield("no LAN") })
		p.goesOn(p.b)
		p.check()
	}, managed)
}
