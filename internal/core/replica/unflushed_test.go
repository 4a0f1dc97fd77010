// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"bytes"
	"testing"

	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// Both copies forget the changes to a disk that the guest never flushes, and what a resynchronization has written. They
// do so only when all of that is on stable storage on both hosts.
func TestDiskThatIsNeverFlushed(t *testing.T) {
	eachSeed(t, ownDisks(t, event.ReplicatedFlush, "-DNEVER_FLUSHES", "-DPAUSE=500"), func(p *pair) {
		a, b := p.a.site.Own, p.b.site.Own
		p.w.Chance().Fill(a.Bytes[1<<20:])
		p.protected()
		b.Delay, b.Prompt = [2]world.Time{40 * ms, 40 * ms}, 0
		listed := func(s *sim.Storage) bool { blocks := s.Changes.Blocks(machinetest.DiskSize); return blocks.Count() > 0 }
		for range 2 {
			p.await("a write", 20*sim.Second, func() bool { return listed(a) && listed(b) })
			p.await("an empty list", 20*sim.Second, func() bool { return !listed(a) })
			if !bytes.Equal(a.Stable(), a.Bytes) || !bytes.Equal(b.Stable(), a.Bytes) {
				p.t.Fatal("the primary has forgotten a change that is not durable on both hosts")
			}
			p.await("the backup's empty list", sim.Second, func() bool { return !listed(b) })
		}
		p.check()
	}, managed)
}
