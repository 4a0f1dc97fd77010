// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/site"
)

// CardsOf returns a VM's network cards, each with its MAC address.
func CardsOf(v client.VM) []site.Card {
	return site.WithMACs(vmspec.Cards(v.Spec), site.MAC(v.Name, 0))
}

// NetworksOf returns what a VM's cards are connected to, without their MAC addresses and VLANs.
func NetworksOf(s client.Spec) (list []string) {
	for _, c := range vmspec.Cards(s) {
		list = append(list, c.Network)
	}
	return list
}

// ServersOf returns the switches or the bridges of a VM's cards, each once.
func ServersOf(s client.Spec, of func(site.Card) (string, bool)) (names []string) {
	for _, c := range vmspec.Cards(s) {
		if name, ok := of(c); ok && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// HasTap reports whether a VM's replicas open a tap device.
func HasTap(s client.Spec) bool {
	return slices.ContainsFunc(vmspec.Cards(s), func(c site.Card) bool { _, isTap := c.Tap(); _, routed := c.Route(); return isTap || routed })
}

// CheckMACs refuses a MAC address that another card has on the same bridge or switch.
func CheckMACs(s *registry.Snapshot, v client.VM) error {
	cards := CardsOf(v)
	for i, c := range cards {
		if slices.ContainsFunc(cards[:i], func(o site.Card) bool { return o.MAC == c.MAC }) {
			return api.Refuse("two network cards have the MAC address %v: give each card its own", c.MAC)
		}
	}
	for _, other := range s.VMs {
		if other.Name == v.Name || other.Deleted {
			continue
		}
		for _, o := range CardsOf(other) {
			if slices.ContainsFunc(cards, func(c site.Card) bool {
				return c.MAC == o.MAC && c.Shared() && o.Shared() && c.Segment() == o.Segment()
			}) {
				return api.Failf(http.StatusConflict, "the VM %s has the MAC address %v on the same network: choose another with --network NETWORK,mac=ADDRESS", other.Name, o.MAC)
			}
		}
	}
	return nil
}

// RenewCards changes the cards of a copy of a VM so that it can run beside the original. Their MAC addresses, and the names of the
// taps that tandem adds to a bridge, are derived from the copy's name. A routed card is disconnected.
func RenewCards(v *client.VM) {
	cards := vmspec.Cards(v.Spec)
	if len(cards) == 0 {
		return
	}
	list, id := make([]string, len(cards)), site.MAC(v.Name, 0)
	for i, c := range cards {
		if cfg, _ := c.Tap(); cfg.Bridge != "" {
			c.Network = fmt.Sprintf("tap:vm-%x-%d%s", id[2:], i, strings.TrimPrefix(c.Network, "tap:"+cfg.Name))
		}
		if _, routed := c.Route(); routed {
			c.Network = "none"
		}
		c.MAC = [6]byte{}
		if len(cards) == 1 && c.Network == "none" { // without an option this would mean no card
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
