// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"testing"

	"tandem/internal/core/replica/report"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// What a disk fails to do is told to the operator too, once in a while however much fails.
func TestDiskErrorIsTold(t *testing.T) {
	eachSeed(t, machinetest.Config(t, 1), func(p *pair) {
		told := func() (n int) {
			for _, e := range p.a.events {
				if e.Kind == report.DiskFailed {
					n++
				}
			}
			return n
		}
		p.protected()
		if told() > 0 || p.a.DiskTrouble().Text != "" {
			p.t.Errorf("trouble with a good disk: %s", p.a.DiskTrouble().Text)
		}
		p.vm.Storage.Fail = 1
		p.await("trouble", 5*sim.Second, func() bool { return p.a.DiskTrouble().Text != "" })
		p.w.Run(sim.Second)
		if told() != 1 {
			p.t.Errorf("told %d times within seconds", told())
		}
	})
}
