// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/firewall"
	"tandem/internal/host/route"
)

// privilegedRelease is the first whose daemons check from privileged ports, and whose copies can require those.
const privilegedRelease release.Number = 12

// unaddressed has the addresses from which a server pings a guest in a subnet where it has none.
var unaddressed = netip.MustParsePrefix("169.254.0.0/24")

// RulesOf returns the rules that a VM should run with: the operator's with the addresses of the VMs that they name, and those that
// admit the servers' checks. A server's address also stands for its other programs and for the guests behind its NAT, so a check must
// come from a privileged port too.
func RulesOf(s *registry.Snapshot, vm string, spec vmspec.Spec) []string {
	rules := slices.Clone(spec.Rules())
	if len(rules) == 0 {
		return nil
	}
	for i, r := range rules {
		rules[i].From = slices.Clone(r.From)
		for _, name := range r.VMs {
			rules[i].AddNetworks(addressesOf(s, name)...)
		}
	}
	var servers []netip.Addr
	card, _ := spec.Route()
	for _, h := range s.Nodes {
		if card.Private {
			servers = append(servers, route.IDOf(h.Name).Address())
		}
		servers = append(servers, s.Alive[h.Name].Sources...)
		if ip, err := netip.ParseAddr(h.Address); err == nil && h.Witness { // it checks too, but has no heartbeat
			servers = append(servers, ip)
		}
	}
	slices.SortFunc(servers, netip.Addr.Compare)
	checks := []firewall.Rule{{Service: firewall.Ping, From: []netip.Prefix{unaddressed}}}
	if len(servers) > 0 { // a rule without senders would admit anybody
		privileged := len(s.Before(privilegedRelease)) == 0 && s.CopyBefore(vm, privilegedRelease) == ""
		for _, r := range spec.CheckedPorts() {
			r.Privileged = privileged
			checks = append(checks, r)
		}
	}
	for i := range checks {
		checks[i].AddSenders(servers...)
	}
	return firewall.Texts(append(rules, checks...))
}

func addressesOf(s *registry.Snapshot, vm string) []netip.Prefix {
	if v, exists := s.VM(vm); exists && !v.Deleted {
		return v.Spec.SenderAddresses()
	}
	return nil
}

// PacketsOf returns the state of a VM's firewall, and what its primary has dropped.
func PacketsOf(s *registry.Snapshot, v registry.VM) (*client.Firewall, []client.Dropped) {
	host := s.Claims[v.Name].Node
	p := s.Alive[host].Packets[v.Name]
	if !s.Copies[v.Name][host].Alive || p.Rules == "" && len(v.Spec.Rules()) == 0 {
		return nil, p.Dropped
	}
	f := &client.Firewall{Connections: p.Connections, Pending: p.Rules != registry.DigestRules(RulesOf(s, v.Name, v.Spec))}
	for _, r := range v.Spec.Rules() {
		for _, name := range r.VMs {
			if len(addressesOf(s, name)) == 0 && !slices.Contains(f.Unknown, name) {
				f.Unknown = append(f.Unknown, name)
			}
		}
	}
	return f, p.Dropped
}
