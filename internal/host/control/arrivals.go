// SPDX-License-Identifier: Apache-2.0

package control

import "net/netip"

// Arrival says by which way the packets for an address of a routed card have last reached the primary. The ages are in
// seconds, and are nil if no packet has come that way since this copy became the primary.
type Arrival struct {
	Address   netip.Addr `json:"address"`
	Direct    *float64   `json:"direct_age_seconds,omitempty"`    // from the network of the primary's own server
	Forwarded *float64   `json:"forwarded_age_seconds,omitempty"` // through another server
	Asked     bool       `json:"asked,omitempty"`                 // the LAN's ARP or neighbour discovery has reached this primary

	// SilentRouter is a router on the address's LAN that this primary has asked, and that has never answered it. It may still
	// send the address's packets to an earlier primary's server.
	SilentRouter netip.Addr `json:"silent_router,omitzero"`

	// Confirmed says when some machines have last confirmed that they got the answer to a probe, by their addresses.
	Confirmed map[netip.Addr]float64 `json:"confirmed_age_seconds,omitempty"`
}
