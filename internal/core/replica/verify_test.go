// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"bytes"
	"testing"

	"tandem/internal/core/replica"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/core/world/checksum"
	"tandem/test/sim"
)

// Offsets that the guest does not write to. The first lies in the same piece as those that it does.
const (
	nearGuest = 512 << 10
	farAway   = 3 << 19
)

// withData fills the part of the first disk that the guest leaves alone, as an image does: without checksums.
func (p *pair) withData() (want []byte) {
	own := p.a.site.Own
	p.w.Chance().Fill(own.Bytes[nearGuest:])
	copy(own.Stable(), own.Bytes)
	return bytes.Clone(own.Bytes[nearGuest:])
}

func (p *pair) verify(c *copyOf, prefer string) replica.Verification {
	p.t.Helper()
	p.ask(c, func() error { return c.Verify(replica.VerifyOptions{Rate: checksum.DefaultVerifyRate, Prefer: prefer}) })
	return p.verified(c)
}

func (p *pair) verified(c *copyOf) replica.Verification {
	p.t.Helper()
	p.await("the end of the verification", 10*sim.Second, func() bool { return c.Verification().Number > 0 && !c.Verification().Under })
	if v := c.Verification(); v.Err != nil || v.Done != v.Total {
		p.t.Fatalf("%+v\n%s", v, p.describe())
	}
	return c.Verification()
}

func (p *pair) holds(want []byte, copies ...*copyOf) {
	p.t.Helper()
	for _, c := range copies {
		if !bytes.Equal(c.site.Own.Bytes[nearGuest:], want) {
			p.t.Errorf("the disk of %s has the wrong data", c.p.Name)
		}
	}
}

// A guest that writes all the time to slow disks causes no false alarm, and no repair undoes one of its writes.
func TestVerifyBusyDisks(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		verifyOften := func() {
			for range 10 {
				if v := p.verify(p.a, ""); len(v.Repaired) > 0 || v.Unresolved > 0 {
					p.t.Fatalf("healthy disks: %+v", v)
				}
			}
		}
		usual := p.b.stepCost
		p.b.stepCost = 5 * sim.Microsecond // so that it is asked before it has executed the guest's last writes
		verifyOften()
		p.b.stepCost = usual
		for _, slow := range p.copies {
			slow.site.Own.Delay = [2]world.Time{0, 5 * ms}
			verifyOften()
		}
		p.vm.Console.Type("q")
		p.await("the end", 5*sim.Second, func() bool { return p.a.p.Gone() && p.b.p.Gone() })
		if !bytes.Equal(p.a.site.Own.Bytes, p.b.site.Own.Bytes) {
			p.t.Error("the disks differ")
		}
	}, managed)
}

// The repair of a sector that the guest is writing must not bring its old data back.
func TestVerifyRepairsBusyDisks(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.protected()
		p.w.Run(sim.Second) // until the guest has written all those sectors, so that they have checksums
		p.b.site.Own.Delay = [2]world.Time{0, 5 * ms}
		for range 10 {
			for sector := range 64 {
				p.b.site.Own.Rot(uint64(sector) * 512)
			}
			if v := p.verify(p.a, ""); v.Unresolved > 0 {
				p.t.Fatalf("%+v", v)
			}
		}
	}, managed)
}

// Damage on any of three copies is repaired from the others, also on a copy that has no checksum there.
func TestVerifyRepairs(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		want := p.withData()
		c := p.third()
		p.a.site.Own.Rot(nearGuest)
		p.b.site.Own.Rot(nearGuest + 512)
		c.site.Own.Rot(nearGuest + 512)
		c.site.Own.Rot(farAway)
		v := p.verify(p.a, "")
		if v.Repaired["a"] != 1 || v.Repaired["b"] != 1 || v.Repaired["c"] != 2 || v.Unresolved != 0 || !p.a.saw(report.DiskDamaged, "4 damaged sectors") {
			p.t.Errorf("%+v", v)
		}
		p.holds(want, p.a, p.b, c)
		p.check()
	}, managed)
}

// Without checksums nobody knows which copy is right, so nothing is changed until the operator chooses.
// From then on there are checksums.
func TestVerifyAsksOperator(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		want := p.withData()
		p.protected()
		clear(p.b.site.Own.Sums[nearGuest/128:])
		p.a.site.Own.Rot(farAway + 7)
		for range 2 {
			if v := p.verify(p.a, ""); len(v.Repaired) > 0 || v.Unresolved != 1 || v.FirstUnresolved.Offset != farAway {
				p.t.Fatalf("%+v", v)
			}
		}
		p.holds(want, p.b)
		if v := p.verify(p.a, "b"); v.Repaired["a"] != 1 || v.Unresolved != 0 {
			p.t.Errorf("with a choice: %+v", v)
		}
		p.w.Run(10 * ms)
		p.b.site.Own.Rot(nearGuest)
		if v := p.verify(p.a, ""); v.Repaired["b"] != 1 {
			p.t.Errorf("later damage: %+v", v)
		}
		p.holds(want, p.a, p.b)
	}, managed)
}

// A full resynchronization does not overwrite the right data with damaged data. It repairs a damaged backup,
// and a damaged primary is repaired from the backup afterwards.
func TestResyncOfDamage(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		want := p.withData()
		p.protected()
		p.verify(p.a, "")
		p.b.p.PullPlug()
		p.goesOn(p.a)
		p.a.site.Own.Rot(farAway)
		p.b.site.Own.Rot(nearGuest)
		p.b.site.Own.Changes.Unpair()
		back := p.returning(p.b)
		p.await("a second verification", 10*sim.Second, func() bool { return p.a.Verification().Number == 2 })
		if v := p.verified(p.a); v.Repaired["a"] != 1 || v.Unresolved != 0 {
			p.t.Errorf("%+v", v)
		}
		p.holds(want, p.a, back)
	}, managed)
}
