// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/core/world"
	"tandem/internal/machine/machinetest"
	"tandem/internal/machine/mem"
	"tandem/test/sim"
)

// linkLoad is what a guest that writes to its memory, and always has an output waiting, gets from a link.
type linkLoad struct {
	written, carried int64   // MB/s
	wait             ft.Time // the longest time between two releases; an output waits for two at most
	limited          bool
}

// loadLink runs such a guest. Both rates are in MB/s, and all times are simulated.
func loadLink(tb testing.TB, link, writes int64, d ft.Time) (*pair, linkLoad) {
	tb.Helper()
	cfg := machinetest.Config(tb, 1, "-DONLY_PRINTS", "-DWORK=1")
	cfg.Checkpoints, cfg.RAM = true, 128<<20
	p := newPair(tb, *first, cfg, func(p *pair) { p.compareEvery, p.hang = ft.Second, 4*ft.Second })
	p.link.Rate = link * 1e6
	p.protected()
	var ran, lastRelease ft.Time
	var pages int64
	var load linkLoad
	noise, turn, ram := rand.NewChaCha8([32]byte{}), p.a.p.Turn, p.a.Machine().RAM()
	p.a.p.Turn = func() (world.Time, bool) {
		released := p.a.Stats().Released
		at, ended := turn()
		for ran += p.a.spent(); pages*mem.PageSize < writes*int64(ran/sim.Microsecond); pages++ {
			offset := machinetest.RAM + uint64(pages)*mem.PageSize%(cfg.RAM-machinetest.RAM)
			_, _ = noise.Read(ram.Room(ram.Physical(offset), mem.PageSize))
		}
		if p.a.Stats().Released > released {
			load.wait, lastRelease = max(load.wait, p.w.Now()-lastRelease), p.w.Now()
		}
		return at, ended
	}
	p.w.Run(sim.Second)
	load.wait = 0
	pagesBefore, before := pages, p.a.Stats()
	p.w.Run(d)
	if p.a.state() != ft.Protected {
		tb.Fatalf("the VM is not protected\n%s", p.describe())
	}
	after, micros := p.a.Stats(), int64(d/sim.Microsecond)
	load.written, load.carried, load.limited = (pages-pagesBefore)*mem.PageSize/micros, int64(after.LogBytes-before.LogBytes)/micros, after.Checkpoints.LinkLimits
	return p, load
}

// A guest that writes faster than the link is slowed down to the link's rate, and keeps its backup and its clients.
func TestGuestFasterThanLink(t *testing.T) {
	const link = 50
	for _, writes := range []int64{20, 65, 2000} {
		p, got := loadLink(t, link, writes, 3*sim.Second)
		if got.written < min(link, writes)*8/10 || got.wait > 50*ms || got.limited != (writes > link) {
			t.Errorf("at %d MB/s: %+v", writes, got)
		}
		p.link.Only = func(_, _ *sim.Process) (streams, beats bool) { return true, false }
		p.await("the end of a backup that gets nothing", 5*sim.Second, func() bool { return p.a.state() == ft.Solo })
	}
}

// That also holds for a link that others have nearly filled. If next to nothing is left of it, the message names the network.
func TestCongestedLink(t *testing.T) {
	for _, c := range []struct{ link, writes int64 }{{2, 1}, {2, 3}, {12, 50}} {
		p, got := loadLink(t, c.link, c.writes, 2*sim.Second)
		if got.wait > 50*ms || got.limited != (c.writes > c.link) {
			t.Errorf("%+v: %+v", c, got)
		}
		p.link.Rate = 100e3
		p.await("the end of the backup", 10*sim.Second, func() bool { return p.a.state() == ft.Solo })
		if why := p.a.Laggard().Why; why != replica.StallChannel {
			t.Errorf("%+v: the reason is %q", c, why)
		}
	}
}

// BenchmarkLink gives the curve for links of 1 and 10 Gbit/s.
func BenchmarkLink(b *testing.B) {
	for _, link := range []int64{125, 1250} {
		for _, writes := range []int64{100, 160, 1000, 4000} {
			b.Run(fmt.Sprintf("link=%d/writes=%d", link, writes), func(b *testing.B) {
				_, got := loadLink(b, link, writes, sim.Second)
				b.ReportMetric(float64(got.written), "written-MB/s")
				b.ReportMetric(float64(100*got.carried/link), "link-%")
				b.ReportMetric(float64(2*got.wait/ms), "wait-ms")
			})
		}
	}
}
