// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
)

// RoutedCardOf returns the state of a VM's routed card, or nil if its primary reports none.
func RoutedCardOf(s *registry.Snapshot, v client.VM) *client.RoutedCard {
	primary := s.Claims[v.Name].Node
	cfg, routed := vmspec.Route(v.Spec)
	mtu := s.Alive[primary].Packets[v.Name].MTU
	if !routed || !s.Copies[v.Name][primary].Alive || mtu == 0 {
		return nil
	}
	card, wanted := &client.RoutedCard{MTU: mtu}, registry.DigestRoute(cfg.String())
	if s.CopyBefore(v.Name, specs.SeveralRelease) != "" { // such a copy reports no settings, and they can't change while it runs
		return card
	}
	for _, h := range s.Nodes {
		if s.Copies[v.Name][h.Name].Alive && s.Alive[h.Name].Packets[v.Name].Route != wanted {
			card.Pending = append(card.Pending, h.Name)
		}
	}
	return card
}
