// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

// NetworksOf returns what a VM's cards are connected to, without their MAC addresses and VLANs.
func NetworksOf(s vmspec.Spec) (list []string) {
	for _, c := range s.Cards {
		list = append(list, c.Network().String())
	}
	return list
}

// HasTap reports whether a VM's replicas open a tap device.
func HasTap(s vmspec.Spec) bool {
	return slices.ContainsFunc(s.Cards, func(c nic.Card) bool { return c.Network().HasTap() })
}

// CheckMACs refuses a MAC address that another card has on the same bridge or switch.
func CheckMACs(s *registry.Snapshot, v registry.VM) error {
	cards := v.Cards()
	for i, c := range cards {
		if slices.ContainsFunc(cards[:i], func(o nic.Card) bool { return o.MAC == c.MAC }) {
			return api.Refuse("two network cards have the MAC address %v: give each card its own", c.MAC)
		}
	}
	for _, other := range s.VMs {
		if other.Name == v.Name || other.Deleted {
			continue
		}
		for _, o := range other.Cards() {
			if slices.ContainsFunc(cards, func(c nic.Card) bool {
				return c.MAC == o.MAC && c.Shared() && o.Shared() && c.Segment() == o.Segment()
			}) {
				return api.Failf(http.StatusConflict, "the VM %s has the MAC address %v on the same network: choose another with --network NETWORK,mac=ADDRESS", other.Name, o.MAC)
			}
		}
	}
	return nil
}

// RenewCards changes the cards of a copy of a VM so that it can run beside the original. Their MAC addresses, and the names of the
// taps that tandem adds to a bridge, are derived from the copy's name. A routed card is disconnected, and a private one
// needs a new address.
func RenewCards(v *registry.VM) {
	cards, id := slices.Clone(v.Spec.Cards), nic.MAC(v.Name, 0)
	for i, c := range cards {
		if t, isTap := c.Network().(nic.Tap); isTap && t.Bridge != "" {
			c = c.On(t.Renamed(fmt.Sprintf("vm-%x-%d", id[2:], i)))
		}
		if c.Network().Announces() == nic.OwnAddresses {
			c = c.On(nic.None{})
		}
		c = c.WithPrivateAddress(netip.Addr{}).WithRoutedTap("")
		c.MAC = [6]byte{}
		if len(cards) == 1 && c.Kind() == nic.KindNone { // without an option this would mean no card
			c.MAC = id
		}
		cards[i] = c
	}
	v.Spec.Cards = cards
}
