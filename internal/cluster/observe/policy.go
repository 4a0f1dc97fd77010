// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
)

// RestoreEpochs is how many epochs a restore from a cluster's backup skips, for the failovers since that backup.
const RestoreEpochs = 1000

// IsNew reports whether a VM has never run. Filling its disks takes an epoch, but only a start is noted in its State.
// A VM that is restored from a cluster's backup has no State either, but has run before.
func IsNew(s *registry.Snapshot, vm string) bool {
	return s.States[vm].Epoch == 0 && s.Claims[vm].Epoch < RestoreEpochs
}

// RoomOn returns the bytes that a server has for a VM's first start. Its report of free memory does not include the room that its copies need to grow.
func RoomOn(s *registry.Snapshot, host string) int64 {
	p, room := cluster.DefaultPolicy(), s.Alive[host].Free
	for _, v := range s.VMs {
		if size := s.States[v.Name].Memory; s.Copies[v.Name][host].Alive {
			room -= p.Reserve(size) - size - p.Overhead
		}
	}
	return max(room, 0)
}
