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
	before, _ := route.LoadDirectory(e.local.NamesDir()) // there is none after a reboot
	d.Machines = machineAddresses(s, before.Machines)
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

// machineAddresses keeps all earlier ones while a server does not report its own.
func machineAddresses(s *registry.Snapshot, before []netip.Addr) (list []netip.Addr) {
	for _, h := range s.Nodes {
		if ip, err := netip.ParseAddr(h.Address); err == nil {
			list = append(list, ip.Unmap())
		}
		for _, link := range h.Links {
			list = append(list, link.Addr().Unmap())
		}
		list = slices.Concat(list, h.PulseAddresses, s.Alive[h.Name].Sources)
		if _, reports := s.Alive[h.Name]; !reports && !h.Witness {
			list = append(list, before...)
		}
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return slices.Compact(list)
}
