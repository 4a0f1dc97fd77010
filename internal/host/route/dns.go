// SPDX-License-Identifier: Apache-2.0

package route

import (
	"net/netip"

	"tandem/internal/machine/packet"
)

const dnsPort = 53

// domain has the names of the routed guests. DHCP makes it their search domain.
const domain = "internal"

// ownResolvers are the addresses of the gateway's resolver. They are the same on every server, and no network has them.
var ownResolvers = []netip.Addr{netip.MustParseAddr("169.254.0.53"), netip.MustParseAddr("fd74:616e:6465:6d00::53")}

// nameServers returns the DNS servers that the guest is told to use.
func (g *gateway) nameServers() []netip.Addr {
	if len(g.DNS) > 0 {
		return g.DNS
	}
	return ownResolvers
}

// answerName answers a query for the name of a routed guest, and reports whether a datagram is one. It does so whichever server
// the guest has asked, so the names also work with dns=, and in a guest that has chosen its own DNS servers.
func (g *gateway) answerName(d packet.Datagram) bool {
	if d.To.Port() != dnsPort || !g.Owns(d.From.Addr()) {
		return false
	}
	reply, known := g.directory.Load().Answer(d.Data)
	if known {
		g.reply(packet.Datagram{From: d.To, To: d.From, Data: reply}.Frame(g.guest, GatewayMAC))
	}
	return known
}
