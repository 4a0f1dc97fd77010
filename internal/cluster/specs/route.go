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

// CheckRoute refuses a routed card whose addresses or tap are taken.
func CheckRoute(s *registry.Snapshot, v registry.VM) error {
	card, routed := v.Spec.Route()
	if !routed {
		return nil
	}
	if card.Private && len(card.Addresses) == 0 {
		return api.Failf(http.StatusConflict, "the private card has got no address from %v: give it one, as in route:private,192.168.237.2", route.Pool)
	}
	ranges := card.Ranges()
	for _, r := range ranges {
		if at := slices.IndexFunc(s.Nodes, func(h client.Node) bool { return hasAddress(h, r) }); at >= 0 {
			return api.Failf(http.StatusConflict, "%s the address of the machine %s: give the VM an address of its own", route.IsOrContains(r), s.Nodes[at].Name)
		}
	}
	for _, other := range s.VMs {
		if theirs, routed := other.Spec.Route(); routed && other.Name != v.Name {
			if err := checkApart(card, ranges, other, theirs); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkApart(card route.Config, ranges []netip.Prefix, other registry.VM, theirs route.Config) error {
	for _, r := range theirs.Ranges() {
		what := "prefix " + r.String()
		if r.IsSingleIP() {
			what = "address " + r.Addr().String()
		}
		switch {
		case !slices.ContainsFunc(ranges, r.Overlaps):
		case other.Deleted:
			return api.Failf(http.StatusConflict, "the VM %s has the %s until its deletion has ended: try again then", other.Name, what)
		default:
			return api.Failf(http.StatusConflict, "the VM %s has the %s: choose another, or take it from that VM with tandem set %[1]s --network", other.Name, what)
		}
	}
	if card.Tap+theirs.Tap != "" && card.Device() == theirs.Device() {
		return api.Failf(http.StatusConflict, "the VM %s has the tap device %s: shut that VM down, and give it its --network again without tap=", other.Name, theirs.Device())
	}
	return nil
}

func hasAddress(h client.Node, r netip.Prefix) bool {
	own, _ := netip.ParseAddr(h.Address)
	return r.Contains(own.Unmap()) || slices.ContainsFunc(h.Links, func(link netip.AddrPort) bool { return r.Contains(link.Addr().Unmap()) })
}

// A routed card's tap is named after the card's addresses. The copies of a VM keep their taps when those change, so the card then
// stores the old name. A card that later gets the old addresses needs a name of its own.

// KeepTap gives the changed routed card of a VM that runs the tap that its copies have.
func KeepTap(v *registry.VM, was vmspec.Spec) {
	before, _ := was.Route()
	if now, _ := v.Spec.Route(); now.String() != before.String() {
		setTap(v, before.Device())
	}
}

// AssignTap gives the routed card of a VM that is off a tap that no other VM has kept.
func AssignTap(s *registry.Snapshot, v *registry.VM) {
	card, routed := v.Spec.Route()
	if !routed {
		return
	}
	kept := map[string]bool{}
	for _, other := range s.VMs {
		if theirs, _ := other.Spec.Route(); other.Name != v.Name && theirs.Tap != "" {
			kept[theirs.Tap] = true
		}
	}
	card.Tap = ""
	name := card.Device()
	for kept[name] {
		name = route.TapName(v.Name + name)
	}
	setTap(v, name)
}

func setTap(v *registry.VM, name string) {
	v.Spec.Cards = slices.Clone(v.Spec.Cards)
	for i, c := range v.Spec.Cards {
		v.Spec.Cards[i] = c.WithRoutedTap(name)
	}
}

// LostRoute returns a warning if v was made from a VM with a routed card, whose Spec is first, and has a disconnected card instead.
func LostRoute(v registry.VM, first vmspec.Spec) (warnings []string) {
	card, had := first.Route()
	if _, has := v.Spec.Route(); !had || len(card.Addresses) == 0 || has || !v.Spec.HasCard(nic.KindNone) {
		return nil
	}
	instead := "ADDRESS"
	if card.Private {
		instead = route.Private
	}
	return []string{fmt.Sprintf("%s does not take the routed address %v, so its card has no cable: tandem set %[1]s --network route:%[3]s connects it while it is off, so a guest that runs must boot again",
		v.Name, card.Addresses[0], instead)}
}
