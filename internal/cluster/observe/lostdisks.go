// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"tandem/internal/cluster/registry"
)

// HasLostDisks reports whether the only current copy of a VM's replicated disks has left the cluster with the server that last had the VM.
// A server that has joined under the same name, and reports no such disks, is a replacement.
func HasLostDisks(s *registry.Snapshot, v registry.VM) bool {
	owner := s.Claims[v.Name].Node
	if owner == "" || len(CurrentHosts(s, v)) > 0 {
		return false
	}
	h, isMember := s.Node(owner)
	report, hasReported := s.Storage[owner]
	return !isMember || h.Joined.After(v.Made) && hasReported && len(report.VMs[v.Name].Disks) == 0
}
