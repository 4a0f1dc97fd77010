// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"bytes"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// A full store pauses the VM, which stays protected and continues by itself. A backup that takes over meanwhile waits too.
func TestFullStorePausesTheVM(t *testing.T) {
	for _, stop := range []bool{false, true} {
		eachSeed(t, machinetest.Config(t, 1), func(p *pair) {
			p.protected()
			p.vm.Storage.Full = true
			p.await("the pause", 5*sim.Second, func() bool { return p.a.DiskTrouble().Full })
			printed := len(p.vm.Console.Printed)
			p.w.Run(30 * sim.Second)
			if p.a.state() != ft.Protected || p.a.Paused() == "" || len(p.vm.Console.Printed) > printed+100 {
				p.t.Fatalf("not a protected VM that stands still\n%s", p.describe())
			}
			live := p.a
			if p.w.Chance().OneIn(2) {
				p.a.p.Kill()
				live = p.b
				p.await("the backup's pause", 5*sim.Second, func() bool { return p.b.DiskTrouble().Full })
			}
			p.vm.Storage.Full = false
			p.continuesUnharmed(live)
			p.check()
		}, func(p *pair) { p.stop = stop })
	}
}

// continuesUnharmed checks that a VM that was paused for space works again, and that its guest has seen no error.
func (p *pair) continuesUnharmed(live *copyOf) {
	p.await("the end of the pause", 5*sim.Second, func() bool { return live.Paused() == "" })
	p.progress(20)
	if bytes.Contains(p.vm.Console.Printed, []byte("error")) || live.saw(report.DiskFailed, "passed to the guest") || live.DiskTrouble().Text != "" {
		p.t.Errorf("the guest was told, or the trouble lasts\n%s", p.describe())
	}
}
