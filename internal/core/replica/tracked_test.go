// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/core/world/changes"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// managed gives each copy a tracked disk, as a cluster does.
func managed(p *pair) { p.own, p.managed, p.ring = true, true, 64 }

func managedDisks(t *testing.T) machine.Config { return ownDisks(t, event.ReplicatedFlush) }

// current reports whether the VM may boot from a copy's disk.
func (p *pair) current(c *copyOf) bool {
	record, _ := p.vm.Arbiter.Read()
	return c.site.Own.Mark.Is(record)
}

// Hosts lose power in turn, with what they have not flushed. The first backup compares all data.
// A host that returns compares only the region in which the guest writes, and ends up with the
// same disk.
func TestTrackedResync(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.w.Chance().Fill(p.a.site.Own.Bytes[1<<20:])
		copy(p.a.site.Own.Stable(), p.a.site.Own.Bytes)
		now, next := p.a, p.b
		for round := range 5 {
			p.await("a protected VM", 10*sim.Second, func() bool { return now.state() == ft.Protected })
			what := "(the changed regions)"
			if round == 0 {
				what = "(all of its data)"
			}
			if read := now.Stats().ResyncDone; !now.saw(report.ResyncBegan, what) || round > 0 && read >= machinetest.DiskSize {
				p.t.Fatalf("round %d read %d KiB, and did not compare %s\n%s", round, read>>10, what, p.describe())
			}
			now.events = nil
			p.progress(30)
			if p.w.Chance().OneIn(2) {
				now, next = next, now
			}
			next.p.PullPlug()
			next.site.Own.PowerLoss()
			p.goesOn(now)
			if p.current(next) || !p.current(now) {
				p.t.Fatal("the disk of the host that was lost is current, or the other is not")
			}
			next = p.returning(next)
		}
		p.await("a protected VM", 10*sim.Second, func() bool { return now.state() == ft.Protected })
		p.vm.Console.Type("q")
		p.await("the end", 5*sim.Second, func() bool { return now.p.Gone() && next.p.Gone() })
		if !bytes.Equal(now.site.Own.Bytes, next.site.Own.Bytes) {
			p.t.Error("the disks differ")
		}
	}, managed)
}

// From the moment at which a backup marks its disk as current, that disk has every flushed write
// on stable storage, however slow it is. A backup that is dismissed is stale before the guest is
// told of another flush.
func TestCurrentBackup(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.b.site.Own.Delay, p.b.site.Own.Prompt = [2]world.Time{3 * ms, 9 * ms}, 0
		checked := 0
		watch := func(d world.Time) {
			p.w.RunUntil(d, func() bool {
				lines := p.lines()
				var n, hash uint64
				if len(lines) == 0 || !p.current(p.b) {
					return false
				}
				if _, err := fmt.Sscanf(lines[len(lines)-1], "%d %x", &n, &hash); err == nil {
					checked++
					if has := binary.LittleEndian.Uint64(p.b.site.Own.Stable()[n%64*512:]); has < n {
						p.t.Fatalf("round %d was flushed, and the current disk of the backup has %d", n, has)
					}
				}
				return false
			})
		}
		watch(sim.Second)
		if err := p.a.Detach(); err != nil || checked == 0 {
			p.t.Fatalf("detach: %v, after %d checks", err, checked)
		}
		p.a.p.Wake()
		watch(300 * ms)
		p.goesOn(p.a)
		if p.current(p.b) || !p.current(p.a) {
			p.t.Error("the dismissed backup's disk is current, or the primary's is not")
		}
		p.check()
	}, managed)
}

// A new backup with a slow disk is far behind when it begins to execute. The guest's flushes do not wait for it until it has caught up.
func TestFlushesPassNewBackup(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		own := p.b.site.Own
		delay, prompt := own.Delay, own.Prompt
		own.Delay, own.Prompt = [2]world.Time{200 * ms, 200 * ms}, 0
		executed := func() event.Seq { return p.a.Status().Backup.Executed }
		p.await("a backup with its clone", 20*sim.Second, func() bool { return executed() > 0 })
		cloned := executed()
		p.await("a backup that executes", 20*sim.Second, func() bool { return executed() > cloned })
		before := len(p.lines())
		if p.w.Run(300 * ms); p.a.state() != ft.Syncing || len(p.lines()) < before+10 {
			p.t.Fatalf("the guest has done %d rounds in the state %v", len(p.lines())-before, p.a.state())
		}
		own.Delay, own.Prompt = delay, prompt
		p.await("a protected VM", 30*sim.Second, func() bool { return p.a.state() == ft.Protected })
	}, managed)
}

// fallBehind gives a new backup a much slower disk than the primary's, and waits until it lags.
func (p *pair) fallBehind() {
	a, b := p.a.site.Own, p.b.site.Own
	a.Delay, a.Prompt = [2]world.Time{5 * ms, 5 * ms}, 0
	b.Delay, b.Prompt = [2]world.Time{100 * ms, 100 * ms}, 0
	p.await("a backup that is behind", 20*sim.Second, func() bool { s := p.a.Status(); return s.Backup.Executed > 0 && s.Lag > 500*ms })
}

// A guest that mostly waits for its disk does not get slower with less CPU time. A new backup with a slower disk catches up all the same.
func TestNewBackupWithSlowerDisk(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.fallBehind()
		p.await("a protected VM", 120*sim.Second, func() bool { return p.a.state() == ft.Protected })
		p.check()
	}, impatient)
}

// A new backup whose disk stalls again and again would never catch up, so it is dropped.
func TestNewBackupThatStallsIsDropped(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.fallBehind()
		if !p.stutter(hang*2/5, 120*ms, 10*hang, func() bool { return p.a.Laggard().Why == replica.StallHost }, p.b) {
			p.t.Fatalf("it was not dropped\n%s", p.describe())
		}
		p.goesOn(p.a)
	}, impatient)
}

// If flushes don't wait for the backup, its disk is never marked as current.
func TestUnflushedBackupIsStale(t *testing.T) {
	eachSeed(t, ownDisks(t, event.ReplicatedDisk), func(p *pair) {
		p.protected()
		p.progress(20)
		if p.current(p.b) {
			p.t.Error("the VM may boot from a disk that flushes don't wait for")
		}
	}, managed)
}

// When the primary's disk fails the VM goes on with the backup's, and the guest sees no error.
func TestFailingDiskFailsOver(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		p.a.site.Own.Fail, p.a.site.Own.Torn = 1, true
		p.goesOn(p.b)
		if bytes.Contains(p.vm.Console.Printed, []byte("disk error")) || !p.a.saw(report.Trouble, "moves to the backup's host") {
			p.t.Errorf("the guest was told, or nobody else was\n%s", p.describe())
		}
		p.check()
	}, managed)
}

// When both disks fill up, the VM waits on its primary until there is space, whichever disk is full first.
func TestBothDisksFill(t *testing.T) {
	for _, later := range []world.Time{0, ms, 100 * ms} {
		eachSeed(t, ownDisks(t, event.ReplicatedDisk), func(p *pair) {
			p.protected()
			p.progress(5)
			p.b.site.Own.Full = true
			p.w.Run(later)
			p.a.site.Own.Full = true
			p.await("the pause", 20*sim.Second, func() bool { return p.a.DiskTrouble().Full || p.a.Err() != nil })
			if p.a.Err() != nil {
				p.t.Errorf("the primary has left the VM to a backup that can't write\n%s", p.describe())
			}
			p.a.site.Own.Full = false
			p.continuesUnharmed(p.a)
		}, managed)
	}
}

// A copy whose files were rolled back to an earlier time lacks writes that the other has forgotten.
// It gets them all the same.
func TestRolledBackCopy(t *testing.T) {
	for _, role := range []ft.Role{ft.RolePrimary, ft.RoleBackup} {
		eachSeed(t, managedDisks(t), func(p *pair) {
			p.protected()
			p.progress(20)
			lost, stays := p.b, p.a
			if role == ft.RolePrimary {
				lost, stays = p.a, p.b
			}
			rollBack := lost.site.Own.Image()
			for _, c := range p.copies {
				c.site.Own.Bytes[oldChange] = 1
			}
			if got := p.forgets(p.a, p.b); slices.Contains(got, false) {
				p.t.Fatalf("forgotten: %v", got)
			}
			lost.p.PullPlug()
			p.goesOn(stays)
			rollBack()
			back := p.returning(lost)
			p.await("a protected VM", 10*sim.Second, func() bool { return stays.state() == ft.Protected })
			if back.site.Own.Bytes[oldChange] != 1 {
				p.t.Error("the copy is current without a write that was made after the time it was rolled back to")
			}
		}, managed)
	}
}

// A backup that has diverged may have written anything, so its disk is compared in full.
func TestDivergedBackupIsCompared(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		if err := p.b.Machine().Apply(event.Frames{Device: machinetest.NetSlot, Frames: []event.Frame{{}}}); err != nil {
			p.t.Fatal(err)
		}
		p.await("the end of the backup", 10*sim.Second, func() bool { return p.b.p.Gone() })
		if left := p.b.site.Own.Changes.Pairings(); len(left) > 0 {
			p.t.Errorf("its disk is still paired: %v", left)
		}
	}, managed)
}

// A primary lists a change for as long as the backup has not flushed it.
func TestChangesWaitForBackup(t *testing.T) {
	eachSeed(t, ownDisks(t, event.ReplicatedDisk), func(p *pair) {
		p.protected()
		p.progress(20)
		p.b.site.Own.Down = true
		p.w.Run(60 * ms)
		// The guest writes to one region only, so a probe in another one shows what is settled.
		newest := uint64(0)
		for _, e := range p.log {
			if done, ok := e.Input.(event.DiskDone); ok {
				newest = done.ID
			}
		}
		p.a.site.Own.Changes.Add(newest-4, 1<<20, 512)
		p.w.Run(sim.Second)
		if blocks := p.a.site.Own.Changes.Blocks(machinetest.DiskSize); !blocks.Has(1<<20/changes.BlockSize) || !blocks.Has(0) {
			p.t.Error("the primary has forgotten a write that the backup has not done")
		}
	}, managed)
}

// What a lost host wrote and the survivor never saw is undone when that host returns.
func TestReturningHostIsRolledBack(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		p.progress(20)
		p.a.p.PullPlug()
		const at = 3 << 19
		p.a.site.Own.Changes.Add(1<<40, at, 512)
		p.a.site.Own.Bytes[at] = 1
		p.goesOn(p.b)
		back := p.returning(p.a)
		p.await("a protected VM", 10*sim.Second, func() bool { return p.b.state() == ft.Protected })
		if back.site.Own.Bytes[at] != 0 {
			p.t.Error("the write is still there")
		}
	}, managed)
}

// For a blank disk, the primary reads its data only once. A disk with other data also gets the primary's zeros.
func TestResyncOfNewDisk(t *testing.T) {
	for _, blank := range []bool{true, false} {
		eachSeed(t, managedDisks(t), func(p *pair) {
			const from = 1 << 20 // the guest writes below this
			ours, theirs := p.a.site.Own.Bytes, p.b.site.Own.Bytes
			p.w.Chance().Fill(ours[from:])
			if clear(theirs); !blank {
				clear(ours[from:][:changes.BlockSize])
				theirs[from] = 1
			}
			p.await("a protected VM", 10*sim.Second, func() bool { return p.a.state() == ft.Protected })
			if !bytes.Equal(ours[from:], theirs[from:]) {
				p.t.Error("the disks differ")
			}
			if s := p.a.Stats(); blank && s.ResyncDone >= s.ResyncBytes+changes.RegionSize {
				p.t.Errorf("%d KiB were read to send %d", s.ResyncDone>>10, s.ResyncBytes>>10)
			}
		}, managed)
	}
}
