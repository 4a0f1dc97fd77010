// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"testing"

	"tandem/internal/core/world"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// A primary is stopped while an output waits for an acknowledgement. It finds that in its socket when it wakes up
// after the failover, and must not release the output.
func TestStaleAcknowledgement(t *testing.T) {
	eachSeed(t, machinetest.Config(t, 1), func(p *pair) {
		p.protected()
		p.await("an output that waits", sim.Second, func() bool { return p.a.Status().Held > 0 })
		p.a.p.Pause()
		p.goesOn(p.b)
		p.a.p.Resume()
		p.await("the end of the old primary", 5*sim.Second, p.a.p.Gone)
		p.check()
	})
}

// The disk answers a repeated request in the very turn in which the backup goes live. The guest gets that answer.
func TestPromptDiskAtTakeover(t *testing.T) {
	eachSeed(t, machinetest.Config(t, 1), func(p *pair) {
		p.protected()
		disk := p.vm.Storage
		fast := disk.Delay
		disk.Delay, disk.Prompt = [2]world.Time{sim.Second, sim.Second}, 0
		p.w.Run(100 * ms)
		if len(p.b.Machine().PendingDisk()) == 0 {
			p.t.Fatal("the backup's guest waits for no request")
		}
		disk.Delay, disk.Prompt = fast, 1
		p.a.p.Kill()
		p.goesOn(p.b)
		p.check()
	})
}

// While the backup is stopped, the primary holds further outputs, and then logs which earlier ones have left. The backup
// forgets only those, so the console has no gap after a failover.
func TestUnreleasedOutputsAreRepeated(t *testing.T) {
	eachSeed(t, machinetest.Config(t, 1, "-DONLY_PRINTS", "-DWORK=1"), func(p *pair) {
		p.protected()
		p.progress(3)
		p.b.p.Pause()
		p.w.Run(2 * p.config(p.a).FT.ReleasedAfter)
		p.a.p.Kill()
		p.b.p.Resume()
		p.goesOn(p.b)
		for _, rule := range p.w.Broken() {
			p.t.Error(rule)
		}
	})
}
