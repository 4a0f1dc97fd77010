// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"net"
	"path/filepath"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/image"
)

// hasReseededOnce checks that Linux has seen one new VM generation ID.
func (c *console) hasReseededOnce() {
	c.t.Helper()
	c.ask("for i in $(seq 30); do busybox dmesg | grep -q 'machine fork' && break; sleep 1; done; echo forks=$(busybox dmesg | grep -c 'machine fork').", "forks=1.")
}

// snapshot has the VM take one, and returns its path.
func (p *troop) snapshot(primary *stage.Copy) (path string) {
	p.t.Helper()
	if _, diag, code := tandem(p.t, "replica", "ctl", primary.Control(), "snapshot"); code != 0 {
		p.t.Fatalf("exit code %d: %s", code, diag)
	}
	p.await("a snapshot", func() bool {
		for _, c := range p.copies {
			if st, err := c.Status(); err == nil && st.Snapshot != nil && st.Snapshot.Name != "" {
				path = filepath.Join(p.s.Snapshots(siegeVM), st.Snapshot.Name)
			}
		}
		return path != ""
	})
	return path
}

// On both boards, Linux reseeds when a snapshot is resumed, and not at a failover.
func TestGenerationID(t *testing.T) {
	tier.Trial(t)
	for _, arch := range []image.Arch{image.AMD64, image.RISCV64} {
		p := newTroop(t, stage.Options{Guest: &stage.Guest{Image: must(image.Open(guestFor(t, arch)))}, Memory: "256M", Ports: []int{redisPort}})
		p.await("the database answers", func() bool { return greet(net.Dial("tcp", p.s.Addr(siegeVM, redisPort))) != nil })
		primary, _ := p.grow(2)
		primary.Kill()
		primary, _ = p.settled()
		snapshot := p.snapshot(primary)
		primary.Kill()
		start(t, "run", "--snapshot", snapshot, "--disk", filepath.Join(t.TempDir(), "disk")).hasReseededOnce()
	}
	report(t, "On both boards, Linux reseeded at the resume, and not at the failover.")
}
