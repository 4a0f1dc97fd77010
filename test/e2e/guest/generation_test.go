// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"net"
	"path/filepath"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/image"
	"tandem/test/lab"
)

// On both boards, Linux reseeds when a snapshot is resumed, and not at a failover.
func TestGenerationID(t *testing.T) {
	tier.Trial(t)
	for _, arch := range []image.Arch{image.AMD64, image.RISCV64} {
		p := lab.NewReplicas(t, stage.Options{Guest: &stage.Guest{Image: lab.Must(image.Open(lab.GuestFor(t, arch)))}, Memory: "256M", Ports: []int{lab.RedisPort}})
		p.Await("the database answers", func() bool { return lab.Greet(net.Dial("tcp", p.S.Addr(lab.ReplicasVM, lab.RedisPort))) != nil })
		primary, _ := p.Grow(2)
		primary.Kill()
		primary, _ = p.Settled()
		snapshot := p.Snapshot(primary)
		primary.Kill()
		lab.Start(t, "run", "--snapshot", snapshot, "--disk", filepath.Join(t.TempDir(), "disk")).HasReseededOnce()
	}
}
