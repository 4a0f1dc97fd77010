// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"slices"

	"tandem/internal/cluster/registry"
)

// IsDormant reports whether a VM is off, and is meant to stay so. Such a VM needs no action, and takes no room from the others.
func IsDormant(s *registry.Snapshot, v *registry.VM) bool {
	if v.Power || v.Deleted || v.Move != nil && !v.Move.Ended() {
		return false
	}
	in := InstanceOf(s, *v)
	return !slices.ContainsFunc(in.Copies(), IsThere)
}
