// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// The NAT learns every address of every machine, each once.
func TestMachineAddresses(t *testing.T) {
	ip := netip.MustParseAddr
	s := &registry.Snapshot{
		Nodes: []client.Node{{Name: "a", Address: "192.0.2.1", Links: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.2:7370")}}, {Name: "w", Address: "192.0.2.4", Witness: true}},
		Alive: map[string]registry.Alive{"a": {Sources: []netip.Addr{ip("192.0.2.3"), ip("192.0.2.1")}}}}
	all := machineAddresses(s, []netip.Addr{ip("192.0.2.9")})
	if got := fmt.Sprint(all); got != "[192.0.2.1 192.0.2.2 192.0.2.3 192.0.2.4]" {
		t.Error(got)
	}
	if s.Alive = nil; !slices.Equal(machineAddresses(s, all), all) {
		t.Errorf("while a's daemon is stopped: %v", machineAddresses(s, all))
	}
}
