// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

// CardsOf returns a VM's network cards, each with its MAC address.
func CardsOf(v client.VM) []nic.Card {
	return nic.WithMACs(vmspec.Cards(v.Spec), nic.MAC(v.Name, 0))
}

// NetworksOf returns what a VM's cards are connected to, without their MAC addresses and VLANs.
func NetworksOf(s client.Spec) (list []string) {
	for _, c := range vmspec.Cards(s) {
		list = append(list, c.Network().String())
	}
	return list
}

// HasCard reports whether a VM has a card of one of some kinds.
func HasCard(s client.Spec, kinds ...nic.Kind) bool {
	return slices.ContainsFunc(vmspec.Cards(s), func(c nic.Card) bool { return slices.Contains(kinds, c.Kind()) })
}

// HasTap reports whether a VM's replicas open a tap device.
func HasTap(s client.Spec) bool {
	return HasCard(s, nic.KindTap, nic.KindBridge, nic.KindRouted, nic.KindPrivate)
}

// CheckMACs refuses a MAC address that another card has on the same bridge or switch.
func CheckMACs(s *registry.Snapshot, v client.VM) error {
	cards := CardsOf(v)
	for i, c := range cards {
		if slices.ContainsFunc(cards[:i], func(o nic.Card) bool { return o.MAC == c.MAC }) {
			return api.Refuse("two network cards have the MAC address %v: give each card its own", c.MAC)
		}
	}
	for _, other := range s.VMs {
		if other.Name == v.Name || other.Deleted {
			continue
		}
		for _, o := range CardsOf(other) {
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
func RenewCards(v *client.VM) {
	cards := vmspec.Cards(v.Spec)
	if len(cards) == 0 {
		return
	}
	list, id := make([]string, len(cards)), nic.MAC(v.Name, 0)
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
		list[i] = c.String()
	}
	v.Spec.SetNetworks(list)
}

// DropDrives gives up empty drives at the end of a VM's disks while it has too many devices.
func DropDrives(s *client.Spec) {
	for last := len(s.Disks) - 1; last >= 0 && vmspec.FreeSlots(*s) < 0 && s.Disks[last].IsEmpty(); last-- {
		s.Disks, s.Sizes = slices.Clone(s.Disks[:last]), s.Sizes[:min(last, len(s.Sizes))]
	}
}
