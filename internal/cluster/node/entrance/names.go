// SPDX-License-Identifier: Apache-2.0

package entrance

import (
	"fmt"
	"slices"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/route"
)

// resolverRelease is the first whose gateways have a resolver.
const resolverRelease release.Number = 11

// storeNames tells this server's replicas the names of the routed guests, and where to ask for all other names.
func (e *Entrance) storeNames(s *registry.Snapshot) error {
	if len(e.guests.Load().byAddress) == 0 {
		return nil
	}
	d := route.NewDirectory(mayLackResolver(s))
	for _, v := range s.VMs {
		if cfg, routed := vmspec.Route(v.Spec); routed && !v.Deleted {
			d.Add(v.Name, cfg)
		}
	}
	if err := d.Store(e.local.NamesDir()); err != nil {
		return fmt.Errorf("store the names of the routed guests: %w", err)
	}
	return nil
}

// mayLackResolver reports whether a routed guest may yet continue in a copy whose gateway has no resolver.
func mayLackResolver(s *registry.Snapshot) bool {
	return len(s.Before(resolverRelease)) > 0 || slices.ContainsFunc(s.VMs, func(v client.VM) bool {
		if s.CopyBefore(v.Name, resolverRelease) == "" {
			return false
		}
		_, routed := vmspec.Route(v.Spec)
		return routed
	})
}
