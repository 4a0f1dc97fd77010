// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/host/route"
)

// privateRelease is the first that knows private cards.
const privateRelease release.Number = 11

// SettleCards is AssignPrivate, AssignTap and CheckCards, for a VM that does not run yet.
func SettleCards(s *registry.Snapshot, v *client.VM) error {
	AssignPrivate(s, v)
	AssignTap(s, v)
	return CheckCards(s, *v)
}

// AssignPrivate gives a private card its address if it has none. A VM keeps the one that it has in the records.
func AssignPrivate(s *registry.Snapshot, v *client.VM) {
	list := slices.Clone(v.Spec.Networks())
	for i, c := range vmspec.Cards(v.Spec) {
		if c.Kind() == nic.KindPrivate && len(c.Network().Addresses()) == 0 {
			list[i] = c.WithPrivateAddress(privateAddress(s, v.Name)).String()
			v.Spec.SetNetworks(list)
		}
	}
}

// privateAddress is zero if all are taken.
func privateAddress(s *registry.Snapshot, vm string) netip.Addr {
	taken, prefixes := map[netip.Addr]bool{}, []netip.Prefix{}
	for _, other := range s.VMs {
		card, _ := vmspec.Route(other.Spec)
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

func checkPrivate(s *registry.Snapshot, card route.Config) error {
	switch old := s.Before(privateRelease); {
	case !card.Private:
	case len(old) > 0:
		return api.Failf(http.StatusConflict, "route:private needs release %v on every machine: upgrade %s first", privateRelease, strings.Join(old, " and "))
	case len(card.Addresses) == 0:
		return api.Failf(http.StatusConflict, "the private card has got no address from %v: give it one, as in route:private,192.168.237.2", route.Pool)
	}
	return nil
}

// CheckJoiningRelease refuses a machine whose release would not understand a VM's card or its firewall.
func CheckJoiningRelease(s *registry.Snapshot, machine string, n release.Number) error {
	for _, v := range s.VMs {
		if n < privateRelease && HasCard(v.Spec, nic.KindPrivate) {
			return api.Failf(http.StatusConflict, "the VM %s has a private card, which release %v does not know: install release %v on %s first", v.Name, n, privateRelease, machine)
		}
		if card, _ := vmspec.Route(v.Spec); n < SeveralRelease && needsSeveralRelease(card) {
			return api.Failf(http.StatusConflict, "the VM %s has a routed card that release %v can't read: install release %v on %s first", v.Name, n, SeveralRelease, machine)
		}
		if n < firewallRelease && len(v.Spec.Allow) > 0 {
			return api.Failf(http.StatusConflict, "the VM %s has --allow, which release %v would ignore: install release %v on %s first", v.Name, n, firewallRelease, machine)
		}
	}
	return nil
}
