// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"fmt"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

// The limits of the rules that an operator writes. A daemon adds rules and senders to those.
const maxRules, maxSenders = 64, 256

// CheckRules refuses rules that would not do what they say. They may name a VM that does not exist yet.
func CheckRules(s *registry.Snapshot, v registry.VM) error {
	senders := 0
	for _, r := range v.Spec.Rules() {
		if r.Privileged {
			return api.Refuse("--allow %s: only from= may follow a comma: repeat it for more senders, and repeat --allow for more ports", r)
		}
		senders += len(r.From) + len(r.VMs)
		for _, name := range r.VMs {
			if sender, exists := s.VM(name); exists && !sender.Deleted {
				if err := checkSender(sender, v); err != nil {
					return api.Refuse("--allow %s: %v", r, err)
				}
			}
		}
	}
	if len(v.Spec.Rules()) > maxRules || senders > maxSenders {
		return api.Refuse("--allow: a VM has room for %d rules with %d senders in all: use ranges of ports and whole networks", maxRules, maxSenders)
	}
	return nil
}

// checkSender refuses a VM after from= whose packets would never come from an address that its name stands for.
func checkSender(sender, to registry.VM) error {
	_, isRouted := to.Spec.Route()
	switch {
	case len(sender.Spec.SenderAddresses()) == 0:
		return fmt.Errorf("%s has neither a routed card nor a --service-address: give it one, or write its address after from=", sender.Name)
	case sender.Spec.HasCard(nic.KindPrivate) && !sender.Spec.ServiceAddress.IsValid() && !isRouted:
		return fmt.Errorf("%s is private, and reaches %s through NAT: give %[2]s a routed card, or write the servers' addresses after from=", sender.Name, to.Name)
	}
	return nil
}
