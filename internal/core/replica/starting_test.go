// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"bytes"
	"errors"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// looked is a disk that is read for a while.
type looked struct {
	w     *sim.World
	until world.Time
	start replica.Start
	err   error
}

func (r looked) Poll() (replica.Start, error, bool) { return r.start, r.err, r.w.Now() >= r.until }

// startsFrom has a pair's machines read what they start, as start says then.
func startsFrom(start func() (replica.Start, error)) func(*pair) {
	return func(p *pair) {
		p.starts = func(machine.Config) world.Pending[replica.Start] {
			if p.a.Replica != nil && !p.a.p.Gone() && len(p.a.Machine().PendingDisk()) > 0 {
				p.t.Error("the disk is read while it is written to")
			}
			s, err := start()
			return looked{p.w, p.w.Now() + p.w.Chance().Between(0, 50*ms), s, err}
		}
	}
}

// boots waits until the guest has started so many times.
func (p *pair) boots(n int) {
	p.t.Helper()
	p.await("another boot", 5*sim.Second, func() bool { return bytes.Count(p.vm.Console.Printed, []byte("boot\n")) == n })
	p.progress(5)
}

// A guest that is reset starts what its disk chooses then. While that is what it has, or the
// disk can't be read, the pair stays protected; another kernel costs the backup, and the next
// one has it too, and starts it when it is reset after a failover.
func TestResetReadsDisk(t *testing.T) {
	cfg := machinetest.On(t, core.AMD64, 2)
	other := machinetest.On(t, core.AMD64, 2, "-DWORK=2000").Boot
	var found replica.Start
	var unread error
	eachSeed(t, cfg, func(p *pair) {
		found, unread = replica.Start{}, nil
		p.protected()
		p.ask(p.a, p.a.Reset)
		p.boots(2)
		unread = errors.New("no entry")
		p.ask(p.a, p.a.Reset)
		p.boots(3)
		if p.a.state() != ft.Protected || !p.a.saw(report.Trouble, "no entry") {
			t.Errorf("%v after a reset that changes nothing\n%s", p.a.state(), p.describe())
		}

		found, unread = replica.Start{Boot: &other, Append: "other", Text: "another kernel"}, nil
		p.ask(p.a, p.a.Reset)
		p.boots(4)
		p.await("the old backup's end", sim.Second, p.b.p.Gone)
		found = replica.Start{}
		c := p.another()
		p.protected()
		for _, m := range []*machine.Machine{p.a.Machine(), c.Machine()} {
			if m.Config().Append != "other" || !bytes.Equal(m.Config().Boot.Segments[1].Data, other.Segments[1].Data) {
				t.Errorf("it has the command line %q", m.Config().Append)
			}
		}
		p.a.p.Kill()
		p.goesOn(c)
		p.ask(c, c.Reset)
		p.boots(5)
		p.check()
	}, startsFrom(func() (replica.Start, error) { return found, unread }))
}

// The primary is lost while its guest stands at a reset: the copy that goes on reads the disk.
func TestResetAndFailover(t *testing.T) {
	cfg := machinetest.On(t, core.AMD64, 1)
	other := machinetest.On(t, core.AMD64, 1, "-DWORK=2000").Boot
	reads := 0
	eachSeed(t, cfg, func(p *pair) {
		reads = 0
		p.protected()
		p.ask(p.a, p.a.Reset)
		p.await("the reset", sim.Second, func() bool { return reads == 1 })
		heard := p.b.saw(report.Operated, "reset button")
		p.a.p.Kill()
		p.goesOn(p.b)
		if got := p.b.Machine().Config().Append; heard && got != "other" {
			t.Errorf("the guest goes on with the command line %q after %d reads\n%s", got, reads, p.describe())
		}
		p.check()
	}, startsFrom(func() (replica.Start, error) {
		reads++
		return replica.Start{Boot: &other, Append: "other"}, nil
	}))
}
