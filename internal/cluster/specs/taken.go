// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"cmp"
	"net/http"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
)

// CheckCards refuses cards with which a VM could not run beside the others: a tap device, a routed address or a MAC address that is taken.
func CheckCards(s *registry.Snapshot, v registry.VM) error {
	return cmp.Or(checkTaps(s, v), CheckRoute(s, v), CheckMACs(s, v))
}

// checkTaps allows two VMs one name only if the operator makes both devices, because those VMs may be kept on different hosts.
func checkTaps(s *registry.Snapshot, v registry.VM) error {
	for _, c := range v.Spec.Cards {
		ours, isTap := c.Tap()
		for _, other := range s.VMs {
			if !isTap || other.Name == v.Name || other.Deleted {
				continue
			}
			for _, o := range other.Spec.Cards {
				if theirs, _ := o.Tap(); theirs.Name == ours.Name && cmp.Or(ours.Bridge, theirs.Bridge) != "" {
					return api.Failf(http.StatusConflict, "the VM %s has the tap device %s: choose another name with --network, for one of the two VMs", other.Name, ours.Name)
				}
			}
		}
	}
	return nil
}
