// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"testing"

	"tandem/internal/core/replica/report"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// A guest whose driver would time out stands still, with its clock, until the store is back. The pair stays together.
func TestPausedForDisk(t *testing.T) {
	eachSeed(t, machinetest.Config(t, 1), func(p *pair) {
		p.protected()
		p.a.LimitDiskWaits()
		p.progress(2)
		p.vm.Storage.Down = true
		if p.w.Run(5 * sim.Second); p.a.Paused() != "" {
			p.t.Errorf("too early: %s", p.a.Paused())
		}
		p.await("the pause", 5*sim.Second, func() bool { return p.a.Paused() != "" })
		m := p.a.Machine()
		step, time := m.Step(), m.Time()
		if p.w.Run(5 * sim.Second); m.Step() != step || m.Time() != time || !p.a.saw(report.DiskFailed, "is paused") {
			p.t.Errorf("the machine went from step %d to %d, and from tick %d to %d, or nobody was told", step, m.Step(), time, m.Time())
		}
		p.vm.Storage.Down = false
		p.await("the end of the pause", 5*sim.Second, func() bool { return p.a.Paused() == "" })
		p.progress(2)
		p.protected()
	})
}
