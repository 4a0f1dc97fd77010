// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"cmp"
	"maps"
	"slices"

	"tandem/client"
	"tandem/internal/base/release"
)

// RunningRelease returns the release of a machine that is up. a is its heartbeat, or empty for a witness.
func RunningRelease(h client.Node, a Alive) release.Number {
	return cmp.Or(a.Release, release.Number(h.Release))
}

// Before returns the machines that were last seen with a release before n, whether they are up or not.
func (s *Snapshot) Before(n release.Number) (machines []string) {
	for _, h := range s.Nodes {
		if release.Number(h.Release) < n {
			machines = append(machines, h.Name)
		}
	}
	return machines
}

// CopyBefore returns a host on which a VM has a running copy of a release before n, or "" if there is none.
func (s *Snapshot) CopyBefore(vm string, n release.Number) string {
	for _, host := range slices.Sorted(maps.Keys(s.Copies[vm])) {
		if c := s.Copies[vm][host]; c.Alive && c.Program != "" && release.Of(c.Program) < n {
			return host
		}
	}
	return ""
}
