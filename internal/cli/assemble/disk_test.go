// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"testing"

	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
)

// A flush of a replicated disk reaches both copies unless the operator says otherwise, with or without a cluster.
func TestFlushReachesBothCopies(t *testing.T) {
	for disk, want := range map[string]event.DiskMode{
		"x.raw,mode=replicated": event.ReplicatedFlush, "x.raw,mode=replicated,flush=one": event.ReplicatedDisk,
		"replicated:3f9c0a51d2e7": event.ReplicatedFlush, "x.raw": event.SharedDisk,
	} {
		var vm VM
		if err := vm.addDisk(volume.Parse(disk), "", 1<<20); err != nil || vm.Config.Devices[0].Disk != want {
			t.Errorf("%s: %+v, %v", disk, vm.Config.Devices, err)
		}
	}
}
