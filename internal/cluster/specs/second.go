// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

// MakeSecond changes the definition of a VM that is made from another one, so that both can run side by side.
// Networks, if there are any, replace its cards. The warnings say what it has lost.
func MakeSecond(v *registry.VM, first string, networks []string) (warnings []string) {
	v.Spec.UUID, v.Spec.SerialNumber, v.Spec.DeletionProtection = "", "", false
	v.Spec.ServiceAddress = netip.Addr{}
	if len(networks) > 0 {
		v.Spec = v.Spec.Edit(func(s *client.Spec) { s.SetNetworks(networks) })
	} else {
		RenewCards(v)
	}
	var kept []string
	for _, word := range strings.Fields(v.Spec.Append) {
		if !setsAddress(word) {
			kept = append(kept, word)
			continue
		}
		warnings = append(warnings, fmt.Sprintf("%s does not get %.80s, which is the address of %s: unless it uses DHCP, give it one with tandem set %s --append",
			v.Name, word, first, v.Name))
	}
	if len(warnings) > 0 {
		v.Spec.Append = strings.Join(kept, " ")
	}
	return warnings
}

// Unplug disconnects the cards of a copy of a VM. Its disks may hold the first VM's address, or the ID by which a DHCP server
// knows that VM, and nothing outside the guest can rule that out. The warning says how to connect the copy.
func Unplug(v *registry.VM, first string) (warnings []string) {
	cards := v.Cards()
	if !slices.ContainsFunc(cards, func(c nic.Card) bool { return c.Kind() != nic.KindNone }) {
		return nil
	}
	for i, c := range cards {
		c.VLAN = 0
		cards[i] = c.On(nic.None{})
	}
	hint := "--network " + strings.Join(v.Spec.Networks(), " --network ")
	v.Spec.Cards = cards
	return []string{fmt.Sprintf("%s has no network, because its disks may hold the address of %s: change that at its console, and then connect it while it is off with tandem set %[1]s %[3]s",
		v.Name, first, hint)}
}

// SecondCards returns the networks for a second VM that is made from an earlier state of the first. Its cards are connected to the
// given networks, or to nothing. If it resumes from the first VM's memory, it must have the same cards with the same MAC addresses.
func SecondCards(first registry.VM, networks []string, resumes bool) (list []string) {
	if len(networks) > 0 && !resumes {
		return networks
	}
	for i, c := range first.Cards() {
		c = c.On(nic.None{})
		c.VLAN = 0
		if i < len(networks) {
			if given, err := nic.ParseCards(networks[i : i+1]); err == nil && len(given) == 1 {
				c = c.On(given[0].Network())
				c.VLAN, c.Down = given[0].VLAN, given[0].Down
			} else if err != nil {
				return networks // The caller's validation reports the error.
			}
		}
		list = append(list, c.String())
	}
	return list
}

// setsAddress reports whether a word of a kernel command line gives the guest a fixed address. The word ip= is that
// of Linux, dracut and systemd, and begins with the address if it has one.
func setsAddress(word string) bool {
	switch key, value, _ := strings.Cut(strings.Trim(word, `"`), "="); key {
	case "tandem.ip":
		return true
	case "ip", "nfsaddrs":
		first, _, _ := strings.Cut(strings.Trim(value, `"`), ":")
		_, err := netip.ParseAddr(first)
		return err == nil || strings.HasPrefix(first, "[")
	}
	return false
}

// ForTrial changes the settings of a second VM that is made from the first one's archive, and gets some networks. Away from the first
// VM's clients and partners its checks would fail, so it has none, and the cluster never restarts it.
func ForTrial(first vmspec.Spec, networks []string) vmspec.Spec {
	return first.Edit(func(s *client.Spec) {
		s.Service, s.Checks, s.CheckCommands, s.OnCheckFailure, s.OnPowerOff = 0, nil, nil, "", ""
		if len(networks) > 0 {
			s.SetNetworks(networks)
		}
	})
}

// Exposure says in a sentence why a trial with some cards could reach the real application, or returns nothing. first has the
// cards of the VM that it is made from, which may be in another cluster.
func Exposure(s *registry.Snapshot, trial string, cards, first []nic.Card) string {
	used := slices.Clone(first)
	for _, v := range s.VMs {
		if !v.Trial && !v.Deleted {
			used = append(used, v.Spec.Cards...)
		}
	}
	for _, c := range cards {
		_, routed := c.Route()
		if routed || slices.ContainsFunc(used, func(o nic.Card) bool {
			return c.Shared() && o.Shared() && c.Segment() == o.Segment() && c.VLAN == o.VLAN
		}) {
			return fmt.Sprintf("%s is a trial, and on %s its guest would reach real services and could change their data "+
				"('tandem archive open' runs copies that reach only each other)", trial, c.Network())
		}
	}
	return ""
}
