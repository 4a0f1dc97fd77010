// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"net"
	"net/netip"
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// A guest's address that an agent has added to a device is not the server's, or that guest would reach the checked ports of all VMs.
func TestSourcesAmong(t *testing.T) {
	var addresses []net.Addr
	for _, ip := range []string{"127.0.0.1", "192.0.2.1", "192.0.2.7"} {
		addresses = append(addresses, &net.IPNet{IP: net.ParseIP(ip), Mask: net.CIDRMask(24, 32)})
	}
	got := sourcesAmong(addresses, []registry.VM{{Name: "blog", Spec: vmspec.Parse(client.Spec{Network: "route:192.0.2.7"})}})
	if !slices.Equal(got, []netip.Addr{netip.MustParseAddr("192.0.2.1")}) {
		t.Errorf("the sources are %v", got)
	}
}
