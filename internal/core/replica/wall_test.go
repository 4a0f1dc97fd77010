// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"testing"
	"time"

	"tandem/internal/core/ft"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// A guest whose date is behind gets the host's at a reset. The backup follows without diverging,
// and has that date when it takes over.
func TestResetGetsHostDate(t *testing.T) {
	const behind = 30 * 24 * time.Hour
	for _, arch := range []core.Arch{core.RISCV64, core.AMD64} {
		eachSeed(t, machinetest.On(t, arch, 2), func(p *pair) {
			p.protected()
			p.a.p.Jump(0, int64(behind))
			p.b.p.Jump(0, int64(behind))
			p.progress(5)
			if lag := time.Duration(p.a.p.Wall() - p.a.Machine().Wall()); lag < behind-time.Minute {
				p.t.Errorf("the date of a running guest has jumped: it is %v behind", lag)
			}
			p.ask(p.a, p.a.Reset)
			p.boots(2)
			if p.a.state() != ft.Protected {
				p.t.Errorf("%v after the reset\n%s", p.a.state(), p.describe())
			}
			p.a.p.Kill()
			p.goesOn(p.b)
			if lag := time.Duration(p.b.p.Wall() - p.b.Machine().Wall()); lag.Abs() > time.Minute {
				p.t.Errorf("the date is %v behind", lag)
			}
			p.check()
		})
	}
}

// The guest's time follows true time through pauses, failovers and moves, and never steps back. The hosts' clocks differ, and the backup lags.
func TestGuestTimeFollowsTrueTime(t *testing.T) {
	for _, checkpoints := range []bool{false, true} {
		cfg := machinetest.On(t, core.AMD64, 1)
		cfg.Checkpoints = checkpoints
		eachSeed(t, cfg, func(p *pair) {
			live, backup := p.a, p.b
			var last ft.Time
			behind := func() ft.Time { // the guest's time stands still while it waits, so the smallest difference counts
				least := p.w.Now()
				for range 200 {
					p.w.Run(ms)
					now := ft.Time(live.Machine().Time()) * (sim.Second / event.TicksPerSecond)
					if now < last {
						p.t.Fatalf("the guest's time steps back by %d ns", last-now)
					}
					last, least = now, min(least, p.w.Now()-now)
				}
				return least
			}
			p.protected()
			before := behind()
			for round := range 3 {
				backup.p.Jump(0, int64(time.Hour))
				for _, paused := range []*sim.Process{live.p, backup.p} {
					p.w.Run(50 * ms)
					paused.Pause()
					p.w.Run(70 * ms)
					paused.Resume()
				}
				if round == 1 {
					p.ask(live, live.Switch)
				} else {
					live.p.Kill()
				}
				p.goesOn(backup)
				live.p.Kill()
				live, backup = backup, p.another()
				p.await("protection", 20*sim.Second, func() bool { return live.state() == ft.Protected })
				if lost := behind() - before; max(lost, -lost) > 20*ms {
					p.t.Errorf("checkpoints %v, round %d: the guest has lost %d ms", checkpoints, round, lost/ms)
				}
			}
		})
	}
}
