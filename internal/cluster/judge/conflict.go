// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// usedAddress is an address on one LAN.
type usedAddress struct {
	segment string
	vlan    uint16
	ip      netip.Addr
}

// usedAddresses lists the addresses at which a guest has been answering for a while, so an address that keepalived moves between
// two guests is no conflict. On a network where no host asks the guest, it lists the address that the guest has last used.
func (sv Survey) usedAddresses(v registry.VM) (list []usedAddress) {
	host := sv.snapshot.Claims[v.Name].Node
	c := sv.snapshot.Copies[v.Name][host]
	if !v.Power || !c.Alive || sv.reports[host] == nil {
		return nil
	}
	e := sv.reports[host].Evidence[v.Name]
	for card, spec := range v.Cards() {
		segment := spec.Segment()
		asked := slices.ContainsFunc(e.Findings, func(f registry.Finding) bool { return f.Test == client.TestAddress && f.Card == card })
		connected := segment != "" && !spec.Down
		usesLastSeen := card == 0 && connected && !asked
		if ip, err := netip.ParseAddr(c.Guest); err == nil && usesLastSeen {
			list = append(list, usedAddress{segment, spec.VLAN, ip})
		}
		for _, a := range e.Addresses {
			if f := e.Find(client.TestAddress, a.Segment()); a.Card == card && f.Proven() && slices.Contains(f.Answering, a.IP) {
				list = append(list, usedAddress{segment, cmp.Or(spec.VLAN, a.VLAN), a.IP})
			}
		}
	}
	if serviceAddress := v.Spec.ServiceAddress; serviceAddress.IsValid() {
		list = slices.DeleteFunc(list, func(a usedAddress) bool { return a.ip != serviceAddress })
	}
	return list
}

// conflictRule finds the addresses that the VM shares with another VM.
func (ev *vmEvidence) conflictRule() (list []condition.Finding) {
	for _, c := range ev.conflicts[ev.vm.Name] {
		list = append(list, failureOf(condition.SharedAddress, c))
	}
	return list
}

// mayUseAny is a quick test that is true of each VM whose usedAddresses have one of some IP addresses.
func (sv Survey) mayUseAny(vm string, list []usedAddress) bool {
	host := sv.snapshot.Claims[vm].Node
	if sv.reports[host] == nil {
		return false
	}
	var lastSeen netip.Addr
	if guest := sv.snapshot.Copies[vm][host].Guest; guest != "" {
		lastSeen, _ = netip.ParseAddr(guest)
	}
	for _, a := range list {
		if a.ip == lastSeen {
			return true
		}
		for _, known := range sv.reports[host].Evidence[vm].Addresses {
			if a.ip == known.IP {
				return true
			}
		}
	}
	return false
}

// findConflicts returns, for each of some VMs, the addresses that it shares with another one of them.
func (sv Survey) findConflicts(vms []registry.VM) map[string][]client.Component {
	users, all := map[usedAddress]string{}, map[string][]client.Component{}
	for _, v := range vms {
		for _, a := range sv.usedAddresses(v) {
			first := cmp.Or(users[a], v.Name)
			users[a] = first
			if first != v.Name {
				c := client.Component{Kind: client.KindAddress, Name: a.ip.String(), State: client.Degraded,
					Detail: fmt.Sprintf("%s and %s both use it", first, v.Name)}
				all[first], all[v.Name] = append(all[first], c), append(all[v.Name], c)
			}
		}
	}
	return all
}
