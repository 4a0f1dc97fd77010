// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"slices"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// third gives a pair that has just been made a second backup, which loses a claim to the first.
func (p *pair) third() *copyOf {
	p.introduce(p.link.End(1), p.b)
	p.protected()
	p.progress(3)
	c := p.additional("c")
	p.await("two backups", 2*sim.Second, func() bool { return p.a.protectedBy() == 2 })
	return c
}

func (p *pair) introduce(e *sim.End, c *copyOf) {
	e.Self = world.Peer{Member: ft.Member{Name: c.p.Name, Address: c.p.Name}, Additional: c != p.b}
}

// additional starts a backup beside those that the first primary has.
func (p *pair) additional(name string) *copyOf {
	c := p.process(name)
	c.site.Slow = 20 * ms
	end := p.link.Join(c.p, p.link.End(0))
	p.introduce(end, c)
	var err error
	if c.Replica, err = replica.NewBackup(p.config(c), p.world(c, end)); err != nil {
		p.t.Fatal(err)
	}
	c.p.Start()
	end.Redial()
	return c
}

func (c *copyOf) protectedBy() int {
	return len(slices.DeleteFunc(c.Followers(), func(f replica.Follower) bool { return f.State != ft.Protected }))
}

// awaitPending waits until the primary's guest waits for a kind of request.
func (p *pair) awaitPending(op event.DiskOp) (id uint64) {
	p.await("a pending request", sim.Second, func() bool {
		pending := p.a.Machine().PendingDisk()
		i := slices.IndexFunc(pending, func(q event.DiskRequest) bool { return q.Op == op })
		if i >= 0 {
			id = pending[i].ID
		}
		return i >= 0
	})
	return id
}

// Two primaries die in turn. The VM is protected in between without a clone, also where the first backup
// read the disk itself, and the guest's console, disk and frames show one history.
func TestTwoLosses(t *testing.T) {
	for _, reads := range []bool{false, true} {
		eachSeed(t, machinetest.Config(t, 2), func(p *pair) {
			c := p.third()
			p.progress(3)
			p.a.p.Kill()
			p.await("protection", sim.Second, func() bool { return p.b.protectedBy() == 1 })
			p.progress(3)
			if p.b.Stats().Clones != 0 || p.b.saw(report.CloneBegan, "") {
				p.t.Error("the new primary made a clone")
			}
			p.b.p.PullPlug()
			p.goesOn(c)
			p.check()
		}, func(p *pair) { p.reads = reads })
	}
}

// The loss of each of two backups is one pause, which includes the time in which that backup was silent.
func TestPauseForEachBackup(t *testing.T) {
	eachSeed(t, machinetest.Config(t, 2), func(p *pair) {
		for lost, backup := range []*copyOf{p.third(), p.b} {
			backup.p.PullPlug()
			p.w.Run(3 * sim.Second)
			pauses := slices.DeleteFunc(slices.Clone(p.a.events), func(e replica.Event) bool { return e.Pause == 0 })
			if len(pauses) != lost+1 || pauses[lost].Pause < p.config(p.a).FT.PrimaryTimeout {
				p.t.Fatalf("after the loss of %d backups, the pauses are %+v", lost+1, pauses)
			}
		}
	})
}

// A write that is pending at a takeover may be unknown to the other backup. It does not reach the shared
// disk until that backup has the log, or is dropped.
func TestWinnerWaitsWithDisk(t *testing.T) {
	eachSeed(t, machinetest.Config(t, 2), func(p *pair) {
		c := p.third()
		p.vm.Storage.Fail, p.vm.Storage.Stall, p.vm.Storage.StallBy = 0, 1, 20*ms
		p.awaitPending(event.DiskWrite)
		p.w.Run(ms / 2)
		c.p.Pause()
		p.a.p.Kill()
		p.vm.Storage.Stall = 0
		p.vm.Storage.Wrote = func(_ *sim.Process, _ event.Epoch, q event.DiskRequest) {
			if r, _ := p.vm.Arbiter.Read(); r.Names("c") {
				p.t.Errorf("request %d is written while c could take over without it", q.ID)
			}
		}
		p.goesOn(p.b)
	})
}
