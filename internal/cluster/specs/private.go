// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/internal/host/route"
)

// SettleCards is AssignPrivate, AssignTap and CheckCards, for a VM that does not run yet.
func SettleCards(s *registry.Snapshot, v *registry.VM) error {
	AssignPrivate(s, v)
	AssignTap(s, v)
	return CheckCards(s, *v)
}

// AssignPrivate gives a private card its address if it has none. A VM keeps the one that it has in the records.
func AssignPrivate(s *registry.Snapshot, v *registry.VM) {
	v.Spec.Cards = slices.Clone(v.Spec.Cards)
	for i, c := range v.Spec.Cards {
		if c.Kind() == nic.KindPrivate && len(c.Network().Addresses()) == 0 {
			v.Spec.Cards[i] = c.WithPrivateAddress(privateAddress(s, v.Name))
		}
	}
}

// privateAddress is zero if all are taken.
func privateAddress(s *registry.Snapshot, vm string) netip.Addr {
	taken, prefixes := map[netip.Addr]bool{}, []netip.Prefix{}
	for _, other := range s.VMs {
		card, _ := other.Spec.Route()
		prefixes = append(prefixes, card.Prefixes...)
		for _, ip := range card.Addresses {
			if card.Private && other.Name == vm {
				return ip
			}
			taken[ip] = true
		}
	}
	for ip := range route.PoolFor(vm) {
		only := netip.PrefixFrom(ip, ip.BitLen())
		if !taken[ip] && !slices.ContainsFunc(prefixes, only.Overlaps) && !slices.ContainsFunc(s.Nodes, func(h client.Node) bool { return hasAddress(h, only) }) {
			return ip
		}
	}
	return netip.Addr{}
}
