// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

func mixed(p *pair) { impatient(p); p.mixed = true }

// mixedDisks is a guest that flushes each round to a replicated disk, and then writes it to a shared one.
func mixedDisks(t *testing.T) machine.Config {
	cfg := ownDisks(t, event.ReplicatedFlush, "-DWORK=100", fmt.Sprint("-DSECOND_DISK=", driveSlot))
	cfg.Devices = append(cfg.Devices, machine.Device{}, machine.Device{Kind: machine.DiskDevice, Capacity: spareSize, Serial: "shared"})
	return cfg
}

// watchShared requires that a round reaches a shared disk only when every current replicated disk has flushed it.
func (p *pair) watchShared(disk *sim.Storage) {
	disk.Wrote = func(by *sim.Process, _ event.Epoch, q event.DiskRequest) {
		if q.Op != event.DiskWrite || q.Offset != 0 {
			return
		}
		n := binary.LittleEndian.Uint64(q.Data)
		for _, c := range p.copies {
			if p.current(c) && binary.LittleEndian.Uint64(c.site.Own.Stable()[n%64*512:]) < n {
				p.t.Errorf("%s writes round %d to the shared disk, and the current disk of %s has not flushed it", by.Name, n, c.p.Name)
			}
		}
	}
}

// detach takes the replicated disk out of a guest that rests, and checks the copies that are said to be complete.
func (p *pair) detach(on *copyOf) (holders []string) {
	p.await("an idle disk", 5*sim.Second, func() bool { return on.EjectDisk(machinetest.DiskSlot) == nil })
	on.p.Wake()
	p.await("the detach", 30*sim.Second, func() bool { return !on.Operation().Under })
	op := on.Operation()
	if op.Err != nil {
		p.t.Fatal(op.Err)
	}
	for _, c := range p.copies {
		if (p.current(c) || slices.Contains(op.Holders, c.p.Name)) && !bytes.Equal(c.site.Own.Stable(), on.site.Own.Stable()) {
			p.t.Errorf("the copy of %s counts as complete, and lacks flushed writes", c.p.Name)
		}
	}
	return op.Holders
}

// A backup's drive stalls during the guest's last flush. The detach waits for that drive, and counts its copy only if it recovers.
func TestDetachWaitsForFlush(t *testing.T) {
	for stall, want := range map[world.Time]int{2 * sim.Second: 1, 60 * sim.Second: 0} {
		eachSeed(t, mixedDisks(t), func(p *pair) {
			p.protected()
			p.progress(3)
			p.b.site.Own.Down = true
			p.vm.Console.Type("u")
			p.w.After(stall, func() { p.b.site.Own.Down = false })
			p.await("a deferred flush", sim.Second, func() bool { return p.a.Status().Deferred > 0 })
			if holders := p.detach(p.a); len(holders) != want {
				p.t.Errorf("after a stall of %d ms the holders are %q", stall/ms, holders)
			}
		}, mixed, func(p *pair) { p.hang = 10 * sim.Second })
	}
}

// The primary dies while a write to the shared disk waits for one backup's flush. On the other backup it waits too.
func TestWinnerWaitsForFlush(t *testing.T) {
	eachSeed(t, mixedDisks(t), func(p *pair) {
		c := p.third()
		p.vm.Spares[spareName].Wrote = func(by *sim.Process, _ event.Epoch, _ event.DiskRequest) {
			if c.site.Own.Down { // watchShared would miss it, because that disk is marked as current only a moment later
				p.t.Errorf("%s writes to the shared disk before c has flushed", by.Name)
			}
		}
		p.awaitPending(event.DiskFlush)
		c.site.Own.Down = true
		p.await("a write to the shared disk", sim.Second, func() bool {
			return slices.ContainsFunc(p.a.Machine().PendingDisk(), func(q event.DiskRequest) bool { return q.Device == driveSlot })
		})
		p.w.Run(5 * ms)
		p.a.p.Kill()
		p.w.Run(300 * ms)
		c.site.Own.Down = false
		p.progress(2)
	}, mixed, func(p *pair) { p.hang = 10 * sim.Second })
}

// Drives stall at random while a VM with two backups, a replicated and a shared disk fails over and is changed.
// Neither the console, nor the shared disk, nor a detached disk ever gets ahead of a copy that counts as current.
func TestStallsWithChanges(t *testing.T) {
	cfg := mixedDisks(t)
	for seed := *first; seed < *first+max(*seeds, 6); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p := newPair(t, seed, cfg, mixed)
			p.watchShared(p.vm.Spares[spareName])
			p.watchShared(p.vm.Spare("nbd://store/other", 2*spareSize, driveSlot))
			p.third()
			for range 3 {
				p.stallAndChange()
			}
			p.vm.Console.Type("u")
			p.stallBackup(3 * sim.Second)
			p.staysDurable(2 * hang)
			p.detach(p.leader())
			for _, rule := range p.w.Broken() {
				t.Error(rule)
			}
		})
	}
}

// leader waits until the owner of the newest epoch is a primary.
func (p *pair) leader() (on *copyOf) {
	p.await("a primary", 5*sim.Second, func() bool {
		on = p.copies[slices.IndexFunc(p.copies, func(c *copyOf) bool { return c.p.Name == p.owner() })]
		return !on.p.Gone() && on.Role() == ft.RolePrimary
	})
	return on
}

func (p *pair) stallBackup(longest world.Time) {
	if c := p.copies[1+p.w.Chance().IntN(2)]; c != p.leader() {
		c.site.Own.Down = true
		p.w.After(p.w.Chance().Between(10*ms, longest), func() { c.site.Own.Down = false })
	}
}

func (p *pair) stallAndChange() {
	on, chance := p.leader(), p.w.Chance()
	p.stallBackup(300 * ms)
	p.staysDurable(chance.Between(ms, 40*ms))
	switch chance.IntN(6) { // the primary may refuse each request
	case 0:
		_ = on.Switch()
	case 1:
		_ = on.DetachBackup("c")
	case 2:
		_ = on.MoveDisk(driveSlot, "nbd://store/other")
	case 3:
		_ = on.ResizeDisk(driveSlot, 2*spareSize)
	default:
		if on.protectedBy() > 0 {
			on.p.Kill()
		}
	}
	on.p.Wake()
	p.staysDurable(500 * ms)
	p.progress(2)
}
