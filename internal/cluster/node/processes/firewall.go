// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"net"
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
)

// maxSources bounds the addresses that a server reports as its own.
const maxSources = 32

// passRules gives a primary the rules that its VM should have now. Without a current view it keeps those that it has, which may be newer.
func (tb *Table) passRules(p *process, status control.Status) {
	s := tb.records.Newest()
	v, exists := s.VM(p.VM)
	if !exists || status.Role != observe.RolePrimary || tb.records.Client() == nil || tb.records.Trouble() != nil {
		return
	}
	if rules := observe.RulesOf(s, v.Spec); !slices.Equal(rules, status.Firewall.Rules) {
		if err := p.client.Do(control.SetRules{Rules: rules}); err != nil {
			tb.local.Log.Debug("cannot change a copy's firewall yet", "vm", p.VM, "err", err)
		}
	}
}

// Packets reports the firewalls of this host's primaries, and what those have dropped.
func (tb *Table) Packets() map[string]registry.Packets {
	all := map[string]registry.Packets{}
	for _, p := range tb.Replicas() {
		if st := p.Status; st.Role == observe.RolePrimary && len(st.Firewall.Rules)+len(st.Dropped) > 0 {
			all[p.VM] = registry.Packets{Rules: registry.DigestRules(st.Firewall.Rules), Connections: st.Firewall.Connections, Dropped: st.Dropped}
		}
	}
	return all
}

// Sources returns the addresses from which this host's checks may come, if any VM has a firewall.
func (tb *Table) Sources() []netip.Addr {
	vms := tb.records.Newest().VMs
	if !slices.ContainsFunc(vms, func(v client.VM) bool { return len(v.Spec.Allow) > 0 }) {
		return nil
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		tb.local.Log.Warn("cannot list this host's addresses, so firewalls drop its checks", "err", err)
	}
	return sourcesAmong(addresses, vms)
}

// sourcesAmong leaves out the guests' addresses, which a provider's agent may have added to a device.
func sourcesAmong(addresses []net.Addr, vms []client.VM) (list []netip.Addr) {
	var guests []netip.Addr
	for _, v := range vms {
		card, _ := vmspec.Route(v.Spec)
		guests = append(guests, card.Addresses...)
	}
	for _, a := range addresses {
		own, err := netip.ParsePrefix(a.String())
		if err == nil && own.Addr().IsGlobalUnicast() && !slices.Contains(guests, own.Addr()) && len(list) < maxSources {
			list = append(list, own.Addr())
		}
	}
	return list
}
