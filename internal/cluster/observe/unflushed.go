// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"slices"

	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/volume"
)

// LossOfPowerCut says what a guest would lose if its VM were powered off or reset now. A guest that has crashed, or has no disk,
// can't save anything. A primary on a silent host counts as running, because only its daemon may have stopped.
func LossOfPowerCut(s *registry.Snapshot, v registry.VM) []string {
	in := InstanceOf(s, v)
	runs := IsThere(in.Primary) || in.Primary.State == cluster.Dead && in.Count(cluster.Protected) > 0 // during a failover
	hasDisk := v.Spec.Image != "" || slices.ContainsFunc(v.Spec.Disks, func(d volume.Disk) bool { return !d.IsEmpty() })
	if !v.Power || !runs || !hasDisk || s.Copies[v.Name][in.Primary.Host].Crash != "" {
		return nil
	}
	return []string{UnflushedFiles(v.Name)}
}

// UnflushedFiles names that loss.
func UnflushedFiles(vm string) string {
	return vm + " is running, and would lose the files that its guest has not written to disk yet"
}
