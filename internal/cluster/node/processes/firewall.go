// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"net"
	"net/netip"
	"slices"

	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/host/nic"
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
	if rules := observe.RulesOf(s, v.Name, v.Spec); !slices.Equal(rules, status.Firewall.Rules) {
		if err := p.client.Do(control.SetRules{Rules: rules}); err != nil {
			tb.local.Log.Debug("cannot change a copy's firewall yet", "vm", p.VM, "err", err)
		}
	}
}

// passRoute gives a copy the settings that its routed card has in the records. Like passRules, it needs a current view.
func (tb *Table) passRoute(p *process, status control.Status) {
	if status.Route == "" || tb.records.Client() == nil || tb.records.Trouble() != nil {
		return
	}
	v, _ := tb.records.Newest().VM(p.VM)
	if cfg, routed := v.Spec.Route(); routed && cfg.String() != status.Route {
		if err := p.client.Do(control.SetRoute{Settings: cfg.String()}); err != nil {
			tb.local.Log.Debug("cannot change a copy's routed card yet", "vm", p.VM, "err", err)
		}
	}
}

// Packets reports the routed cards of this host's copies, the firewalls of its primaries, and what those have dropped.
func (tb *Table) Packets() map[string]registry.Packets {
	all := map[string]registry.Packets{}
	for _, p := range tb.Replicas() {
		st := p.Status
		r := registry.Packets{Route: registry.DigestRoute(st.Route)}
		if st.Route != "" && st.Rehearsal != nil {
			r.MTU = st.Rehearsal.RoutedMTU
		}
		if st.Role == observe.RolePrimary {
			r.Rules, r.Connections, r.Dropped = registry.DigestRules(st.Firewall.Rules), st.Firewall.Connections, st.Dropped
		}
		if r.Route != "" || r.Rules != "" || len(r.Dropped) > 0 {
			all[p.VM] = r
		}
	}
	return all
}

// Sources returns the addresses of this host, if any VM has a firewall or a private card. The one admits its checks by them, and the NAT of the
// other stays away from them.
func (tb *Table) Sources() []netip.Addr {
	vms := tb.records.Newest().VMs
	if !slices.ContainsFunc(vms, func(v registry.VM) bool { return len(v.Spec.Rules()) > 0 || v.Spec.HasCard(nic.KindPrivate) }) {
		return nil
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		tb.local.Log.Warn("cannot list this host's addresses, so firewalls drop its checks", "err", err)
	}
	return sourcesAmong(addresses, vms)
}

// sourcesAmong leaves out the guests' addresses, which a provider's agent may have added to a device.
func sourcesAmong(addresses []net.Addr, vms []registry.VM) (list []netip.Addr) {
	var guests []netip.Prefix
	for _, v := range vms {
		card, _ := v.Spec.Route()
		guests = append(guests, card.Ranges()...)
	}
	for _, a := range addresses {
		own, err := netip.ParsePrefix(a.String())
		isGuests := func(r netip.Prefix) bool { return r.Contains(own.Addr()) }
		if err == nil && own.Addr().IsGlobalUnicast() && !slices.ContainsFunc(guests, isGuests) && len(list) < maxSources {
			list = append(list, own.Addr())
		}
	}
	return list
}
