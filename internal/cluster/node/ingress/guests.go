// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"net/netip"

	"tandem/internal/cluster/datapath"
)

// guest is what the ingress knows of one routed address.
type guest struct {
	datapath.State
	copies []string // the other servers that have a copy of the VM
	// filtered says that the network may accept the address as a source from only one server.
	filtered bool
}

// guests has the addresses of all routed cards.
type guests struct {
	byAddress map[netip.Addr]guest
	prefixes  []prefix
}

// prefix is one of a card, and the address that stands for it.
type prefix struct {
	netip.Prefix
	address netip.Addr
}

// of finds the guest that owns an address.
func (all *guests) of(ip netip.Addr) (guest, bool) {
	if g, known := all.byAddress[ip]; known {
		return g, true
	}
	for _, p := range all.prefixes {
		if p.Contains(ip) {
			return all.byAddress[p.address], true
		}
	}
	return guest{}, false
}
