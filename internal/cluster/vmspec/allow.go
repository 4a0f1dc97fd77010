// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/core/firewall"
)

// Rules returns the operator's rules for the VM's firewall. They must not be modified.
func (s Spec) Rules() []firewall.Rule { return s.rules }

// CheckedPorts returns the rules that a VM's checks need, without their senders. No data may follow a connection unless a check sends some.
func (s Spec) CheckedPorts() (rules []firewall.Rule) {
	add := func(service firewall.Service, port uint16) {
		known := slices.ContainsFunc(rules, func(r firewall.Rule) bool { return r.Service == service && r.First == port })
		if port != 0 && !known {
			rules = append(rules, firewall.Rule{Service: service, First: port, Last: port})
		}
	}
	add(firewall.Connect, s.Service)
	for _, c := range s.checks {
		switch {
		case c.Protocol == TCP && c.Send == "":
			add(firewall.Connect, c.Port)
		case c.Protocol == DNS:
			add(firewall.TCP, c.Port)
			add(firewall.UDP, c.Port)
		default:
			add(firewall.TCP, c.Port)
		}
	}
	return rules
}

func checkAllow(s *client.Spec) error {
	_, err := firewall.ParseRules(s.Allow)
	return err
}

// SenderAddresses returns the addresses that from= with a VM's name stands for. Those are the ones that the operator or the cluster has
// chosen, and never those that a guest was only seen to use.
func (s Spec) SenderAddresses() []netip.Prefix {
	cfg, _ := s.Route()
	if s.ServiceAddress.IsValid() {
		return append(cfg.Ranges(), cfg.Range(s.ServiceAddress.WithZone("").Unmap()))
	}
	return cfg.Ranges()
}
