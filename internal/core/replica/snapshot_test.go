// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// continues restores the machine of the last snapshot, with its disk.
func (p *pair) continues(_ machine.Config, ram []byte) (*machine.Machine, error) {
	s := p.from.vm.Snapshots[len(p.from.vm.Snapshots)-1]
	p.vm.Console.Before = p.from.vm.Console.Printed
	for _, c := range p.copies {
		if c.site.Own != nil {
			copy(c.site.Own.Bytes, s.Disks[machinetest.DiskSlot])
		}
	}
	copy(p.vm.Storage.Bytes, s.Disks[machinetest.DiskSlot])
	return machine.Restore(bytes.NewReader(s.Machine), func(uint64) ([]byte, error) { return ram, nil })
}

// number is that of a new snapshot.
func (p *pair) number() uint64 { return uint64(len(p.vm.Snapshots)) + 1 }

// takes has a snapshot taken by one copy at the wish of another.
func (p *pair) takes(live, taker *copyOf) replica.Snapshot {
	p.t.Helper()
	p.ask(live, func() error { return live.TakeSnapshot(p.number()) })
	p.await("a snapshot", 20*sim.Second, func() bool { s := taker.Snapshot(); return s.Number > 0 && !s.Under })
	return taker.Snapshot()
}

// goesOnFromSnapshot starts the VM from the last snapshot in a new world, and holds it to
// the same as ever: each line that was printed, before and after, tells what is on the disk.
func (p *pair) goesOnFromSnapshot(seed uint64, options ...func(*pair)) {
	p.t.Helper()
	q := newPair(p.t, seed+100, machinetest.Config(p.t, 1), append(options, func(q *pair) { q.from = p })...)
	q.protected()
	q.progress(20)
	q.a.p.Kill()
	q.goesOn(q.b)
	q.check()
	if bytes.Count(q.vm.Console.Printed, []byte("boot\n")) != 1 {
		p.t.Error("the guest has booted again")
	}
}

// A backup takes a snapshot under load while the pair goes on; a VM goes on from it, as does
// the first one.
func TestSnapshot(t *testing.T) {
	for _, c := range []struct {
		name   string
		cfg    machine.Config
		option func(*pair)
	}{
		{"shared disk", machinetest.Config(t, 1), func(*pair) {}},
		{"read by the backup", machinetest.Config(t, 1), func(p *pair) { p.reads = true }},
		{"own disks", ownDisks(t, event.ReplicatedDisk), func(p *pair) { p.own, p.ring = true, 64 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			seed := *first
			eachSeed(t, c.cfg, func(p *pair) {
				p.protected()
				p.progress(5)
				steps := p.a.Machine().Step()
				if s := p.takes(p.a, p.b); s.Err != nil || s.Name == "" || p.a.Snapshot().Number != 0 {
					p.t.Fatalf("%+v", s)
				}
				if p.a.Machine().Step() == steps || p.a.state() != ft.Protected {
					p.t.Error("the primary has waited")
				}
				p.progress(5)
				p.goesOnFromSnapshot(seed, c.option)
				p.a.p.Kill()
				p.goesOn(p.b)
				if s := p.takes(p.b, p.b); s.Err != nil { // alone
					p.t.Fatal(s.Err)
				}
				p.goesOnFromSnapshot(seed, c.option)
				p.check()
				seed++
			}, c.option)
		})
	}
}

// Whatever fails, and whoever is lost while a snapshot is taken, costs the snapshot; the VM
// goes on, and the next snapshot succeeds.
func TestSnapshotFails(t *testing.T) {
	eachSeed(t, machinetest.Config(t, 1), func(p *pair) {
		p.protected()
		p.vm.Storage.FailReads = 1
		if s := p.takes(p.a, p.b); s.Err == nil {
			p.t.Error("whole without its disk")
		}
		p.vm.Storage.FailReads = 0
		p.ask(p.a, func() error { return p.a.TakeSnapshot(p.number()) })
		p.w.Run(p.w.Chance().Between(0, 10*ms))
		p.a.p.Kill()
		p.goesOn(p.b)
		if s := p.b.Snapshot(); s.Under || s.Number > 0 && s.Err == nil && s.Name == "" {
			p.t.Errorf("after the loss of the primary: %+v", s)
		}
		p.ask(p.b, func() error { return p.b.TakeSnapshot(p.number()) })
		c := p.another()
		p.await("protected", 10*sim.Second, func() bool { return p.b.state() == ft.Protected })
		if s := p.takes(p.b, c); s.Err != nil {
			p.t.Error(s.Err)
		}
		p.goesOnFromSnapshot(*first)
		p.check()
	})
}

// What can't be is refused, with the reason.
func TestSnapshotRefused(t *testing.T) {
	p := newPair(t, *first, machinetest.Config(t, 1))
	refused := func(c *copyOf, why string) {
		t.Helper()
		if err := c.TakeSnapshot(p.number()); !errors.Is(err, replica.ErrRefused) || !strings.Contains(err.Error(), why) {
			t.Errorf("%v; want %q", err, why)
		}
	}
	p.await("a clone", 10*sim.Second, func() bool { return p.a.state() == ft.Syncing })
	refused(p.a, "a backup is being created")
	p.protected()
	refused(p.b, "backup")
	p.vm.Spare(newDisk, machinetest.DiskSize, machinetest.DiskSlot)
	p.moves(p.a)
	refused(p.a, "being moved")
	p.awaitPhase(p.a, report.BothDisks)
	p.settle(p.a)
	if err := p.a.TakeSnapshot(p.number()); err != nil {
		t.Error(err)
	}
	refused(p.a, "is being taken")
	if err := p.a.TakeSnapshot(1 << 61); !errors.Is(err, replica.ErrRefused) {
		t.Errorf("a number that no time has: %v", err)
	}
}
