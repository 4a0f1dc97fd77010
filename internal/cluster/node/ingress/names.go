// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"fmt"
	"net/netip"
	"slices"

	"tandem/internal/cluster/registry"
	"tandem/internal/host/route"
)

// storeNames tells this server's replicas the names of the routed guests, where to ask for all other names, and the machines' addresses.
func (e *Ingress) storeNames(s *registry.Snapshot) error {
	d := route.NewDirectory()
	d.Machines = machineAddresses(s)
	for _, v := range s.VMs {
		if cfg, routed := v.Spec.Route(); routed && !v.Deleted {
			d.Add(v.Name, cfg)
		}
	}
	if err := d.Store(e.local.NamesDir()); err != nil {
		return fmt.Errorf("store the names of the routed guests: %w", err)
	}
	return nil
}

func machineAddresses(s *registry.Snapshot) (list []netip.Addr) {
	for _, h := range s.Nodes {
		if ip, err := netip.ParseAddr(h.Address); err == nil {
			list = append(list, ip.Unmap())
		}
		for _, link := range h.Links {
			list = append(list, link.Addr().Unmap())
		}
		list = append(list, s.Alive[h.Name].Sources...)
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return slices.Compact(list)
}
