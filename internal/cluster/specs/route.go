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
	"tandem/internal/host/route"
)

// CheckRoute refuses a routed card whose address is taken.
func CheckRoute(s *registry.Snapshot, v client.VM) error {
	card, _ := vmspec.Route(v.Spec)
	if err := checkPrivate(s, card); err != nil {
		return err
	}
	for _, address := range card.Addresses {
		if at := slices.IndexFunc(s.Nodes, func(h client.Node) bool { return hasAddress(h, address) }); at >= 0 {
			return api.Failf(http.StatusConflict, "%v is the address of the machine %s: give the VM an address of its own", address, s.Nodes[at].Name)
		}
		for _, other := range s.VMs {
			switch theirs, _ := vmspec.Route(other.Spec); {
			case other.Name == v.Name || !theirs.Has(address):
			case other.Deleted:
				return api.Failf(http.StatusConflict, "the VM %s has the address %v until its deletion has ended: try again then", other.Name, address)
			default:
				return api.Failf(http.StatusConflict, "the VM %s has the address %v: choose another, or take it from that VM with tandem set %[1]s --network", other.Name, address)
			}
		}
	}
	return nil
}

func hasAddress(h client.Node, address netip.Addr) bool {
	own, _ := netip.ParseAddr(h.Address)
	return own.Unmap() == address || slices.ContainsFunc(h.Links, func(link netip.AddrPort) bool { return link.Addr().Unmap() == address })
}

// UnplugRoute connects a VM's routed card to nothing. The card keeps its place and its MAC address, which the guest may know.
func UnplugRoute(v *client.VM) {
	list := slices.Clone(v.Spec.Networks())
	for i, c := range CardsOf(*v) {
		if c.Kind() == nic.KindRouted {
			list[i] = c.On(nic.None{}).String()
			v.Spec.SetNetworks(list)
		}
	}
}

// LostRoute returns a warning if v was made from a VM with a routed card, whose Spec is first, and has a disconnected card instead.
func LostRoute(v client.VM, first client.Spec) (warnings []string) {
	card, had := vmspec.Route(first)
	if _, has := vmspec.Route(v.Spec); !had || len(card.Addresses) == 0 || has || !HasCard(v.Spec, nic.KindNone) {
		return nil
	}
	instead := "ADDRESS"
	if card.Private {
		instead = route.Private
	}
	return []string{fmt.Sprintf("%s does not take the routed address %v, so its card has no cable: while it is off, connect it with tandem set %[1]s --network route:%[3]s",
		v.Name, card.Addresses[0], instead)}
}
