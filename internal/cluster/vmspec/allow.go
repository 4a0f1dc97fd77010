// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/core/firewall"
)

// Rules returns the firewall's rules of a Spec that was checked.
func Rules(s client.Spec) []firewall.Rule {
	rules, _ := firewall.ParseRules(s.Allow) // checkAllow has read them
	return rules
}

// CheckedPorts returns the rules that a VM's checks need, without their senders. No data may follow a connection unless a check sends some.
func CheckedPorts(s client.Spec) (rules []firewall.Rule) {
	add := func(service firewall.Service, port uint16) {
		known := slices.ContainsFunc(rules, func(r firewall.Rule) bool { return r.Service == service && r.First == port })
		if port != 0 && !known {
			rules = append(rules, firewall.Rule{Service: service, First: port, Last: port})
		}
	}
	add(firewall.Connect, s.Service)
	for _, c := range ServiceChecks(s) {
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
func SenderAddresses(s client.Spec) []netip.Prefix {
	cfg, _ := Route(s)
	if ip, err := netip.ParseAddr(s.ServiceAddress); err == nil {
		return append(cfg.Ranges(), cfg.Range(ip.WithZone("").Unmap()))
	}
	return cfg.Ranges()
}
