// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"testing"
	"time"

	"tandem/internal/cluster/registry"
)

// Progress is reported every ten seconds, and by itself. Sizes follow once they have changed by a hundredth, or with the next hour.
func TestTakeScan(t *testing.T) {
	var sg Storage
	for _, step := range []struct {
		second              int64
		count, free         uint64
		wantCount, wantFree uint64
		changed             bool
	}{
		{0, 1, 1000, 1, 1000, true},
		{8, 2, 999, 1, 1000, false},
		{10, 3, 998, 3, 1000, false},
		{20, 3, 997, 3, 1000, false},
		{30, 4, 900, 4, 900, true},
		{40, 2, 900, 2, 900, true},
		{3600, 2, 899, 2, 899, true},
	} {
		scan := registry.Storage{Free: step.free, VMs: map[string]registry.DiskFiles{"db": {Disks: map[string]registry.DiskFile{"d": {Series: 1, Count: step.count}}}}}
		changed := sg.takeScan(scan, time.Unix(step.second, 0))
		if count := sg.storage.VMs["db"].Disks["d"].Count; count != step.wantCount || sg.storage.Free != step.wantFree || changed != step.changed {
			t.Errorf("%+v: the count is %d, %d bytes are free, changed %v", step, count, sg.storage.Free, changed)
		}
	}
}
