// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"slices"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
)

// RoutedCardOf returns the state of a VM's routed card, or nil if it has none or no primary. A backup counts only while it could take over.
func RoutedCardOf(s *registry.Snapshot, v registry.VM) *client.RoutedCard {
	primary := s.Claims[v.Name].Node
	cfg, routed := v.Spec.Route()
	if !routed || !s.Copies[v.Name][primary].Alive {
		return nil
	}
	report, reports := s.Alive[primary]
	card := &client.RoutedCard{MTU: report.Packets[v.Name].MTU}
	if reports && card.MTU == 0 { // it is starting or ending
		return nil
	}
	hosts, in := []string{primary}, InstanceOf(s, v)
	for _, b := range in.Backups() {
		if b.State == cluster.Protected {
			hosts = append(hosts, b.Host)
		}
	}
	wanted := registry.DigestRoute(cfg.String())
	card.Pending = slices.DeleteFunc(hosts, func(host string) bool { return s.Alive[host].Packets[v.Name].Route == wanted })
	return card
}
