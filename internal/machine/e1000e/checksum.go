// SPDX-License-Identifier: Apache-2.0

package e1000e

import (
	"tandem/internal/machine/bus"
	"tandem/internal/machine/packet"
)

const (
	etherType = 12 // its offset
	tagSize   = 4
	crcSize   = 4
)

// Bits of a received frame's status that say which checksums are good (§7.1.3.3). The card says nothing about a
// bad one, so the driver finds it by itself.
const (
	goodUDP       = 1 << 4
	goodTransport = 1 << 5
	goodIP        = 1 << 6

	checkIP        = 1 << 8 // in RXCSUM
	checkTransport = 1 << 9
)

// verify returns those bits for a frame without a VLAN tag. The card accepts other headers than packet.ParseIP does, and a guest can see that.
func verify(frame []byte) uint32 {
	p := frame[packet.EthernetLen:]
	switch kind := be.Uint16(frame[etherType:]); {
	case kind == packet.TypeIPv4 && len(p) >= packet.IPv4Len:
		header, length := int(p[0]&0xf)*4, int(be.Uint16(p[2:]))
		if p[0]>>4 != 4 || header < packet.IPv4Len || length < header || length > len(p) || packet.Sum(p[:header], 0) != 0xffff {
			return 0
		}
		const fragment = 0x3fff
		return goodIP | bus.Bit(be.Uint16(p[6:])&fragment == 0, verifyTransport(p[9], p[12:20], p[header:length]))
	case kind == packet.TypeIPv6 && len(p) >= packet.IPv6Len && packet.IPv6Len+int(be.Uint16(p[4:])) <= len(p):
		return verifyTransport(p[6], p[8:packet.IPv6Len], p[packet.IPv6Len:][:be.Uint16(p[4:])])
	}
	return 0
}

func verifyTransport(protocol byte, addresses, segment []byte) uint32 {
	if protocol != packet.TCP && protocol != packet.UDP || packet.Sum(segment, int(packet.Sum(addresses, int(protocol)+len(segment)))) != 0xffff {
		return 0
	}
	return goodTransport | bus.Bit[uint32](protocol == packet.UDP, goodUDP)
}
