// SPDX-License-Identifier: Apache-2.0

// Package drops counts the packets of a guest that tandem discards, by their reason.
package drops

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
)

// Reason is why a packet was dropped. The API and the metrics use its text.
type Reason string

// The reasons.
const (
	NoRule        Reason = "no-rule"
	NotIP         Reason = "not-ip"
	Malformed     Reason = "malformed"
	ForeignSource Reason = "foreign-source"
	Metadata      Reason = "metadata"
	Unroutable    Reason = "unroutable"
	ClosedNetwork Reason = "closed-network"
	Machine       Reason = "cluster-machine"
	TooBig        Reason = "too-big"
	NATFull       Reason = "nat-full"
)

// Explanation says what was dropped, and how to change that if it can be changed.
func (r Reason) Explanation() string {
	return map[Reason]string{
		NoRule:        "sent to the guest, and no --allow names them",
		NotIP:         "sent to the guest, whose firewall admits only IP and ARP",
		Malformed:     "sent to the guest with a damaged or incomplete header",
		ForeignSource: "sent by the guest from an address that its routed card does not have; let the guest masquerade them",
		Metadata:      "sent by the guest to a cloud's metadata service",
		Unroutable:    "sent by the guest to a link-local or broadcast address, or to one of its own that it has not configured",
		ClosedNetwork: "sent by the guest to a network that is behind none of its server's uplinks, such as Docker's or a VPN",
		Machine:       "sent by a private guest to a machine of the cluster, which would take them for its server's; give the VM a routed address for that",
		TooBig:        "sent by the guest with more bytes than its card's MTU; the guest was told the MTU",
		NATFull:       "sent by the guest while its NAT or its server had no room for another connection; let the guest close some, or give it a routed address",
	}[r]
}

// Packet says where a packet came from and was going. It is zero for a frame that has no IP header.
type Packet struct {
	Protocol byte
	From, To netip.AddrPort
}

func (p Packet) String() string {
	switch name := map[byte]string{1: "icmp", 6: "tcp", 17: "udp", 58: "icmp"}[p.Protocol]; {
	case !p.From.IsValid():
		return ""
	case name == "icmp" || p.To.Port() == 0:
		return fmt.Sprintf("%s from %v to %v", cmp.Or(name, fmt.Sprint("ip:", p.Protocol)), p.From.Addr(), p.To.Addr())
	default:
		return fmt.Sprintf("%s from %v to %v", name, p.From, p.To)
	}
}

// Total is what was dropped for one reason.
type Total struct {
	Reason  Reason
	Packets uint64
	Last    Packet
}

// Counter belongs to the goroutine that runs the replica.
type Counter struct{ totals []Total }

// Count notes that a packet was dropped.
func (c *Counter) Count(why Reason, p Packet) {
	at := slices.IndexFunc(c.totals, func(t Total) bool { return t.Reason == why })
	if at < 0 {
		at, c.totals = len(c.totals), append(c.totals, Total{Reason: why})
	}
	c.totals[at].Packets++
	c.totals[at].Last = p
}

// Totals returns one for each reason that has occurred.
func (c *Counter) Totals() []Total {
	return slices.Clone(c.totals)
}
