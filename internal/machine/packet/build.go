// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"cmp"
	"net/netip"
	"slices"
)

// Hop limits.
const (
	UsualHops  = 64
	OnLinkHops = 255 // shows that no router has passed a packet on (RFC 4861 §3.1)
)

// Ethernet builds a frame.
func Ethernet(to, from [6]byte, etherType uint16, payload ...[]byte) []byte {
	return slices.Concat(append([][]byte{to[:], from[:], be.AppendUint16(nil, etherType)}, payload...)...)
}

// Message is an IP packet to be built. It is never fragmented.
type Message struct {
	From, To netip.Addr
	Protocol byte
	Payload  []byte // with zeros for its checksum
	Hops     byte   // 0 means UsualHops, or OnLinkHops for ICMPv6
	Options  []byte // of IPv4, or a whole hop-by-hop header of IPv6
}

// ChecksumAt returns where the header of a protocol has its checksum.
func ChecksumAt(protocol byte) int {
	switch protocol {
	case TCP:
		return 16
	case UDP:
		return 6
	}
	return 2 // ICMP, ICMPv6 and IGMP
}

// Checksummed returns a copy of the payload with its checksum.
func (m Message) Checksummed() []byte {
	payload, pseudoHeader := slices.Clone(m.Payload), 0
	if m.Protocol != ICMP && m.Protocol != IGMP {
		pseudoHeader = int(Sum(m.addresses(), int(m.Protocol)+len(payload)))
	}
	be.PutUint16(payload[ChecksumAt(m.Protocol):], checksum(payload, pseudoHeader))
	return payload
}

func (m Message) addresses() []byte { return slices.Concat(m.From.AsSlice(), m.To.AsSlice()) }

// Frame encodes the packet, with its checksums.
func (m Message) Frame(to, from [6]byte) []byte {
	addresses, payload, size := m.addresses(), m.Checksummed(), len(m.Options)+len(m.Payload)
	if m.Protocol == ICMPv6 {
		m.Hops = cmp.Or(m.Hops, OnLinkHops)
	}
	hops := cmp.Or(m.Hops, UsualHops)
	if m.To.Is6() {
		if len(m.Options) > 0 {
			m.Protocol = HopByHop
		}
		return Ethernet(to, from, TypeIPv6, be.AppendUint16([]byte{0x60, 0, 0, 0}, uint16(size)), []byte{m.Protocol, hops}, addresses, m.Options, payload)
	}
	const dontFragment = 0x40
	head := be.AppendUint16([]byte{0x40 | byte((IPv4Len+len(m.Options))/4), 0}, uint16(IPv4Len+size))
	head = slices.Concat(head, []byte{0, 0, dontFragment, 0, hops, m.Protocol, 0, 0}, addresses, m.Options)
	be.PutUint16(head[10:], ^Sum(head, 0))
	return Ethernet(to, from, TypeIPv4, head, payload)
}

// Message returns the packet that carries the datagram.
func (d Datagram) Message() Message {
	head := be.AppendUint16(be.AppendUint16(be.AppendUint16(nil, d.From.Port()), d.To.Port()), uint16(UDPLen+len(d.Data)))
	return Message{From: d.From.Addr(), To: d.To.Addr(), Protocol: UDP, Payload: slices.Concat(head, []byte{0, 0}, d.Data)}
}

// Frame encodes the datagram.
func (d Datagram) Frame(to, from [6]byte) []byte { return d.Message().Frame(to, from) }
