// SPDX-License-Identifier: Apache-2.0

package route

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"

	"tandem/internal/core/drops"
)

// CountDropsIn makes the gateway count the guest's packets that it drops in c. It must be called before Start.
func (p *Port) CountDropsIn(c *drops.Counter) { p.gateway.dropped = c }

func (p Packet) summary() drops.Packet {
	var from, to uint16
	if (p.protocol == unix.IPPROTO_TCP || p.protocol == unix.IPPROTO_UDP) && len(p.payload) >= 4 {
		from, to = binary.BigEndian.Uint16(p.payload), binary.BigEndian.Uint16(p.payload[2:])
	}
	return drops.Packet{Protocol: p.protocol, From: netip.AddrPortFrom(p.From, from), To: netip.AddrPortFrom(p.To, to)}
}
