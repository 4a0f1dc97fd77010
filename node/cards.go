// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"tandem/api"
	"tandem/host/site"
	"tandem/host/tap"
	"tandem/registry"
	"tandem/vmspec"
)

// cardsOf returns a VM's network cards, each with its MAC address.
func cardsOf(v registry.VM) []site.Card {
	return site.WithMACs(vmspec.Cards(v.Spec), site.MAC(v.Name, 0))
}

// networksOf returns what a VM's cards are connected to, without their MAC addresses and VLANs.
func networksOf(s registry.Spec) (list []string) {
	for _, c := range vmspec.Cards(s) {
		list = append(list, c.Network)
	}
	return list
}

// serversOf returns the switches or the bridges of a VM's cards, each once.
func serversOf(s registry.Spec, of func(network string) (string, bool)) (names []string) {
	for _, network := range networksOf(s) {
		if name, ok := of(network); ok && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// hasTap reports whether a VM's replicas open a tap device.
func hasTap(s registry.Spec) bool {
	return slices.ContainsFunc(vmspec.Cards(s), func(c site.Card) bool { _, ok := c.Tap(); return ok })
}

// bridgeProblem returns why this host can't put one of the cards on its bridge, or "".
func bridgeProblem(networks ...string) string {
	for _, c := range site.Cards(networks) {
		if cfg, isTap := c.Tap(); isTap {
			if err := tap.CheckBridge(cfg); err != nil {
				return err.Error()
			}
		}
	}
	return ""
}

// newerCards returns a VM's cards if an older daemon would not understand them, and otherwise nil.
func newerCards(s registry.Spec) []string {
	if list := s.Networks(); len(list) > 1 || !slices.Equal(list, networksOf(s)) {
		return list
	}
	return nil
}

// judgeCards is judgeBridge, and also refuses cards that some host's daemon would leave out.
func judgeCards(q bootRequest, findings []finding) (warnings []string, err error) {
	older := hostsWhere(findings, func(f finding) bool {
		return Missing(f.err) || f.err != nil && unknownField.MatchString(f.err.Error())
	})
	if len(q.Cards) > 0 && len(older) > 0 {
		return nil, refuse("several network cards, mac= and vlan= need a newer tandem on %s: upgrade all hosts first", strings.Join(older, " and "))
	}
	return judgeBridge(findings)
}

// surveyCards asks all hosts whether they can connect a VM's cards.
func (n *Node) surveyCards(ctx context.Context, s *registry.Snapshot, spec registry.Spec) (warnings []string, err error) {
	q := bootRequest{Network: spec.Network, Cards: newerCards(spec)}
	return judgeCards(q, n.survey(ctx, s, q))
}

// checkMACs refuses a MAC address that another card has on the same bridge or switch.
func checkMACs(s *registry.Snapshot, v registry.VM) error {
	segment := func(c site.Card) string {
		if address, ok := switchOf(c.Network); ok {
			return "switch " + address
		}
		bridge, _ := bridgeOf(c.Network)
		return bridge
	}
	cards := cardsOf(v)
	for i, c := range cards {
		if slices.ContainsFunc(cards[:i], func(o site.Card) bool { return o.MAC == c.MAC }) {
			return refuse("two network cards have the MAC address %v: give each card its own", c.MAC)
		}
	}
	for _, other := range s.VMs {
		if other.Name == v.Name || other.Deleted {
			continue
		}
		for _, o := range cardsOf(other) {
			if slices.ContainsFunc(cards, func(c site.Card) bool { return c.MAC == o.MAC && c.Shared() && o.Shared() && segment(c) == segment(o) }) {
				return api.Failf(http.StatusConflict, "the VM %s has the MAC address %v on the same network: choose another with --network NETWORK,mac=ADDRESS", other.Name, o.MAC)
			}
		}
	}
	return nil
}

// renewCards gives a copy of a VM cards that can be used beside the original's: their MAC addresses are
// derived from the copy's name, and so are the names of the taps that tandem adds to a bridge.
func renewCards(v *registry.VM) {
	cards := vmspec.Cards(v.Spec)
	if len(cards) == 0 {
		return
	}
	list, id := make([]string, len(cards)), site.MAC(v.Name, 0)
	for i, c := range cards {
		if cfg, _ := c.Tap(); cfg.Bridge != "" {
			c.Network = fmt.Sprintf("tap:vm-%x-%d%s", id[2:], i, strings.TrimPrefix(c.Network, "tap:"+cfg.Name))
		}
		c.MAC = [6]byte{}
		if len(cards) == 1 && c.Network == "none" { // without an option this would mean no card
			c.MAC = id
		}
		list[i] = c.String()
	}
	v.Spec.SetNetworks(list)
}

// checkChangedCards checks the cards that tandem set gives a VM.
func (n *Node) checkChangedCards(r *http.Request, s *registry.Snapshot, v registry.VM, was registry.Spec) error {
	if slices.Equal(v.Spec.Networks(), was.Networks()) {
		return nil
	}
	if err := api.Need(r, api.Admin); err != nil { // the guest could be connected to any bridge of a host
		return err
	}
	if err := checkMACs(s, v); err != nil {
		return err
	}
	_, err := n.surveyCards(r.Context(), s, v.Spec)
	return err
}

// dropDrives gives up empty drives at the end of a VM's disks while it has too many devices.
func dropDrives(s *registry.Spec) {
	for last := len(s.Disks) - 1; last >= 0 && vmspec.FreeSlots(*s) < 0 && s.Disks[last] == registry.EmptyDrive; last-- {
		s.Disks, s.Sizes = slices.Clone(s.Disks[:last]), s.Sizes[:min(last, len(s.Sizes))]
	}
}
