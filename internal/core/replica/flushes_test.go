// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/test/sim"
)

// lacksTold reports whether the stable storage of a copy lacks the last round that the console has told of.
func (p *pair) lacksTold(c *copyOf) bool {
	var n, hash uint64
	lines := p.lines()
	if _, err := fmt.Sscanf(lines[len(lines)-1], "%d %x", &n, &hash); err != nil {
		return false
	}
	return binary.LittleEndian.Uint64(c.site.Own.Stable()[n%64*512:]) < n
}

// staysDurable lets time pass, in which nothing may be told that a current disk lacks.
func (p *pair) staysDurable(d world.Time) {
	p.t.Helper()
	lacks := func(c *copyOf) bool { return p.current(c) && p.lacksTold(c) }
	if p.w.RunUntil(d, func() bool { return slices.ContainsFunc(p.copies, lacks) }) {
		p.t.Fatalf("the console tells of a round that a current disk has not flushed\n%s", p.describe())
	}
}

// hangDisk stops a backup's disk, and lets the primary's guest run until it can go no further.
func (p *pair) hangDisk(c *copyOf) {
	c.site.Own.Down = true
	p.staysDurable(90 * ms)
}

// The guest does not wait for a backup's flush, but its outputs do. They leave when that backup has been dropped, and
// its disk is stale by then.
func TestDeferredFlush(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		p.await("a current backup", sim.Second, func() bool { return p.current(p.b) })
		if p.hangDisk(p.b); p.a.Status().Deferred == 0 || p.a.Status().Held == 0 {
			p.t.Fatalf("no flush is deferred, or no output held\n%s", p.describe())
		}
		p.staysDurable(2 * hang)
		if p.goesOn(p.a); p.current(p.b) || p.a.Laggard().Name != "b" {
			p.t.Errorf("the backup was not dropped, or its disk is current\n%s", p.describe())
		}
		p.check()
	}, impatient)
}

// With flush=wait the guest waits itself.
func TestFlushesNotDeferred(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		p.b.site.Own.Delay, p.b.site.Own.Prompt = [2]world.Time{2 * ms, 3 * ms}, 0
		if p.w.RunUntil(200*ms, func() bool { return p.a.Status().Deferred > 0 }) {
			p.t.Fatal("a flush is deferred")
		}
		p.progress(3)
	}, managed, func(p *pair) { p.waits = true })
}

// The winner of a takeover repeats outputs whose flushes another backup has not done. They wait for that backup,
// whose disk is current in the new epoch too.
func TestInheritedFlush(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		c := p.third()
		p.progress(3)
		p.hangDisk(c)
		p.a.p.Kill()
		p.staysDurable(300 * ms)
		if p.b.protectedBy() != 1 || !p.current(c) {
			p.t.Fatalf("the other backup does not follow the winner\n%s", p.describe())
		}
		c.site.Own.Down = false
		p.progress(3)
		p.check()
	}, managed)
}

// With flush=wait, a flush that is pending at a takeover waits for the other backup too, although that has executed the whole log.
func TestInheritedPendingFlush(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		c := p.third()
		c.site.Own.Delay, c.site.Own.Prompt = [2]world.Time{5 * ms, 5 * ms}, 0
		p.progress(3)
		p.await("a flush on the other backup", sim.Second, func() bool {
			return slices.ContainsFunc(c.Machine().PendingDisk(), func(q event.DiskRequest) bool { return q.Op == event.DiskFlush })
		})
		p.hangDisk(c)
		p.a.p.Kill()
		p.staysDurable(300 * ms)
		c.site.Own.Down = false
		p.progress(3)
		p.check()
	}, managed, func(p *pair) { p.waits = true })
}

// With several backups, outputs wait for the flushes of all of them, even on a disk with flush=one.
func TestFlushWaitsForSeveral(t *testing.T) {
	eachSeed(t, ownDisks(t, event.ReplicatedDisk), func(p *pair) {
		c := p.third()
		p.progress(3)
		c.site.Own.Down = true
		if p.w.RunUntil(90*ms, func() bool { return p.lacksTold(c) }) {
			p.t.Error("the console tells of a flush that one backup has not done")
		}
		c.site.Own.Down = false
		p.progress(3)
	}, managed)
}

// A guest that flushes without a pause does not outrun a backup whose disk is slower, so that backup keeps its place.
func TestDeferringHeedsSlowDisk(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		p.b.site.Own.Delay, p.b.site.Own.Prompt = [2]world.Time{12 * ms, 12 * ms}, 0
		p.staysDurable(2 * sim.Second)
		most := 0
		p.w.RunUntil(sim.Second, func() bool { most = max(most, p.a.Status().Deferred); return false })
		if most > 2 || p.a.state() != ft.Protected {
			p.t.Errorf("the guest is up to %d flushes ahead\n%s", most, p.describe())
		}
		p.b.site.Own.Delay = p.a.site.Own.Delay
		p.w.Run(sim.Second)
		before := p.a.Stats().FlushWaits
		if p.progress(10); p.a.Stats().FlushWaits != before {
			p.t.Error("the guest still waits for a backup that is fast again")
		}
	}, impatient)
}

// Both hosts work on the first write after a flush at the same time. A disk may sync that write at once.
func TestHostsWriteTogether(t *testing.T) {
	if *checkpoints {
		t.Skip("a backup learns of requests only from the next checkpoint")
	}
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		p.progress(3)
		p.a.site.Own.Delay, p.a.site.Own.Prompt = [2]world.Time{5 * ms, 5 * ms}, 0
		p.progress(2)
		together := 0
		p.b.site.Own.Wrote = func(_ *sim.Process, _ event.Epoch, q event.DiskRequest) {
			if slices.ContainsFunc(p.a.Machine().PendingDisk(), func(own event.DiskRequest) bool { return own.ID == q.ID }) {
				together++
			}
		}
		if p.progress(10); together < 9 {
			p.t.Errorf("the backup began a write before the primary had ended it in %d of 10 rounds", together)
		}
	}, managed)
}

// A picture of the screen is an output too.
func TestScreenWaitsForFlush(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		w := watch(p.a)
		p.b.site.Own.Down = true
		p.await("a deferred flush that the backup can't do", sim.Second, func() bool { return p.a.Status().Deferred > 1 })
		w.ask()
		if p.w.Run(20 * ms); w.wants || w.shown {
			p.t.Fatalf("drawn: %v, shown: %v", !w.wants, w.shown)
		}
		p.b.site.Own.Down = false
		p.await("the picture", sim.Second, func() bool { return w.shown })
	}, managed)
}

// A guest powers off while one of two backups has yet to do its last flush. The other backup ends first, which is no
// loss: no epoch is claimed, and all three disks stay current.
func TestPowerOffWaitsForFlush(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		c := p.third()
		p.progress(3)
		c.site.Own.Down = true
		p.await("a deferred flush that c can't do", sim.Second, func() bool { return p.a.Status().Deferred > 1 })
		if err := p.a.PowerOff(); err != nil {
			p.t.Fatal(err)
		}
		p.a.p.Wake()
		p.await("the end of b", sim.Second, p.b.p.Gone)
		if p.w.Run(20 * ms); p.a.p.Gone() {
			p.t.Fatal("the primary has ended before the flush")
		}
		c.site.Own.Down = false
		p.await("the end of all", sim.Second, func() bool { return p.a.p.Gone() && c.p.Gone() })
		if !p.current(p.a) || !p.current(p.b) || !p.current(c) {
			p.t.Errorf("a disk is stale\n%s", p.describe())
		}
	}, managed)
}
