// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"context"

	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
)

// A copy starts only on a host that has the VM's boot files and its bridge. A host that is still
// fetching the files makes the start wait. A host that failed to get them says so in Alive.Lacks,
// and placement passes it over.

// WaitsForBootFiles reports whether an action must wait until this host has the VM's boot files.
// The controller of the replicas is woken when the fetch ends.
func (bc *Cache) WaitsForBootFiles(ctx context.Context, s *registry.Snapshot, a cluster.Action) bool {
	v, ok := s.VM(a.VM)
	return ok && (a.Kind == cluster.StartPrimary || a.Kind == cluster.ColdRestart) && !bc.NeedBootFiles(ctx, s, v.Spec).Ready
}
