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
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
)

// usedAddress is an address on one LAN.
type usedAddress struct {
	segment string
	vlan    uint16
	ip      netip.Addr
}

// usedAddresses lists the addresses at which a guest has been answering for a while, so that one which keepalived
// moves between two guests is no conflict. On a network where nobody asks, it is the one that the guest has last used.
func (y Survey) usedAddresses(v client.VM) (list []usedAddress) {
	host := y.snapshot.Claims[v.Name].Node
	c := y.snapshot.Copies[v.Name][host]
	if !v.Power || !c.Alive || y.reports[host] == nil {
		return nil
	}
	e := y.reports[host].Evidence[v.Name]
	for card, spec := range specs.CardsOf(v) {
		segment := spec.Segment()
		asked := slices.ContainsFunc(e.Findings, func(f registry.Finding) bool { return f.Test == client.TestAddress && f.Card == card })
		if ip, err := netip.ParseAddr(c.Guest); err == nil && card == 0 && !asked && segment != "" && !spec.Down {
			list = append(list, usedAddress{segment, spec.VLAN, ip})
		}
		for _, a := range e.Addresses {
			if f := e.Find(client.TestAddress, a.Segment()); a.Card == card && f.Proven() && slices.Contains(f.Answering, a.IP) {
				list = append(list, usedAddress{segment, cmp.Or(spec.VLAN, a.VLAN), a.IP})
			}
		}
	}
	if given := vmspec.ServiceAddress(v.Spec); given.IsValid() {
		list = slices.DeleteFunc(list, func(a usedAddress) bool { return a.ip != given })
	}
	return list
}

// conflictRule finds the addresses that the VM shares with another VM.
func (t *findings) conflictRule() (list []condition.Finding) {
	for _, c := range t.conflicts[t.vm.Name] {
		list = append(list, failureOf(condition.SharedAddress, c))
	}
	return list
}

// findConflicts returns, by VM, the addresses that it shares with another.
func (y Survey) findConflicts() map[string][]client.Component {
	users, all := map[usedAddress]string{}, map[string][]client.Component{}
	for _, v := range y.snapshot.VMs {
		for _, a := range y.usedAddresses(v) {
			first := cmp.Or(users[a], v.Name)
			if users[a] = first; first != v.Name {
				c := client.Component{Kind: client.KindAddress, Name: a.ip.String(), State: client.Degraded,
					Detail: fmt.Sprintf("%s and %s both use it", first, v.Name)}
				all[first], all[v.Name] = append(all[first], c), append(all[v.Name], c)
			}
		}
	}
	return all
}
