// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"net/netip"
	"slices"
	"testing"

	"tandem/internal/cluster/registry"
)

// The agent of a removed address takes over a new address, and never one that the card already had without an agent.
func TestAgentFollowsOnlyNewAddress(t *testing.T) {
	floating, onLAN, fresh := netip.MustParseAddr("203.0.113.7"), netip.MustParseAddr("192.0.2.50"), netip.MustParseAddr("203.0.113.9")
	var agent registry.AddressAgent
	agent.Public.Address = floating
	for _, c := range []struct{ now, want []netip.Addr }{
		{[]netip.Addr{onLAN}, nil},
		{[]netip.Addr{onLAN, fresh}, []netip.Addr{fresh}},
		{[]netip.Addr{fresh, floating}, []netip.Addr{floating}},
	} {
		agents, _ := followAddresses([]registry.AddressAgent{agent}, []netip.Addr{onLAN, floating}, c.now)
		var got []netip.Addr
		for _, a := range agents {
			got = append(got, a.Public.Address)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("a card with %v has agents for %v", c.now, got)
		}
	}
}
