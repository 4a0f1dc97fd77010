// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

// routeRelease is the first release with routed cards.
const routeRelease = client.Release10

// CheckRoute refuses a routed card whose address is taken, or that some machine of the cluster would not understand.
func CheckRoute(s *registry.Snapshot, v client.VM) error {
	card, routed := vmspec.Route(v.Spec)
	if oldest, machines := s.OldestRelease(); routed && len(machines) > 0 && oldest < routeRelease {
		return api.Refuse("a routed card needs release %v on all machines: upgrade %s first", routeRelease, strings.Join(machines, " and "))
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

// Lacks returns the reason why a server can't run a copy of a VM, or "" if it can.
func Lacks(s *registry.Snapshot, host string, v client.VM) string {
	if h, _ := s.Node(host); h.Release < routeRelease {
		if _, routed := vmspec.Route(v.Spec); routed {
			return "its release of tandem has no routed cards"
		}
	}
	return s.Alive[host].Lacks[v.Name]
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
	if _, has := vmspec.Route(v.Spec); !had || has || !HasCard(v.Spec, nic.KindNone) {
		return nil
	}
	return []string{fmt.Sprintf("%s does not take the routed address %v, so its card has no cable: while it is off, connect it with tandem set %[1]s --network route:ADDRESS",
		v.Name, card.Addresses[0])}
}
