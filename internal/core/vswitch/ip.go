// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"encoding/binary"
	"slices"
)

// The few IP packets that tandem makes itself (RFC 791, RFC 8200).
const (
	protocolICMP   = 1
	protocolIGMP   = 2
	protocolUDP    = 17
	protocolICMPv6 = 58
	hopByHop       = 0

	ipv6Len = 40
)

var be = binary.BigEndian

func ethernet(to, from MAC, etherType uint16, payload []byte) []byte {
	return slices.Concat(to[:], from[:], be.AppendUint16(nil, etherType), payload)
}

// withChecksum fills in the Internet checksum at an offset. pseudo is the sum of a pseudo-header, if there is one.
func withChecksum(b []byte, at int, pseudo uint64) []byte {
	be.PutUint16(b[at:], ^fold(sum(b, pseudo)))
	return b
}

// ipv4Packet builds a packet that no router forwards or fragments.
func ipv4Packet(from, to [4]byte, protocol byte, options, payload []byte) []byte {
	const dontFragment = 0x40
	length := ipv4Len + len(options)
	head := slices.Concat([]byte{0x40 | byte(length/4), 0, 0, 0, 0, 0, dontFragment, 0, 1, protocol, 0, 0}, from[:], to[:], options)
	be.PutUint16(head[2:], uint16(length+len(payload)))
	return append(withChecksum(head, 10, 0), payload...)
}

// icmpv6Packet builds a packet with an ICMPv6 message. options is a hop-by-hop header, or empty.
func icmpv6Packet(from, to [16]byte, hops byte, options, message []byte) []byte {
	next := byte(protocolICMPv6)
	if len(options) > 0 {
		next = hopByHop
	}
	withChecksum(message, 2, sum(to[:], sum(from[:], uint64(len(message))+protocolICMPv6)))
	head := be.AppendUint16([]byte{0x60, 0, 0, 0}, uint16(len(options)+len(message)))
	return slices.Concat(head, []byte{next, hops}, from[:], to[:], options, message)
}

// linkLocal is the IPv6 address that a MAC address stands for (RFC 4291, appendix A).
func linkLocal(m MAC) [16]byte {
	return [16]byte{0xfe, 0x80, 8: m[0] ^ 2, m[1], m[2], 0xff, 0xfe, m[3], m[4], m[5]}
}

// payloadOf returns what follows a frame's header and tag, if that is of some type and at least so long.
func payloadOf(frame []byte, etherType uint16, least int) (payload []byte, ok bool) {
	if b := skipTag(frame); len(b) >= headerLen+least && be.Uint16(b[addressesLen:]) == etherType {
		return b[headerLen:], true
	}
	return nil, false
}

// SourceIPv6 returns the address that an IPv6 packet was sent from.
func SourceIPv6(frame []byte) (ip [16]byte, ok bool) {
	if b, ok := payloadOf(frame, typeIPv6, ipv6Len); ok {
		return [16]byte(b[8:]), true
	}
	return ip, false
}

// QueryIGMP builds a general query that asks all IPv4 hosts to report their multicast groups within 100 ms (RFC 3376 §4.1).
// It comes from the address 0.0.0.0, which never becomes a LAN's querier (RFC 4541 §2.1.1).
func QueryIGMP(from MAC) []byte {
	routerAlert := []byte{0x94, 4, 0, 0}
	query := withChecksum([]byte{0x11, 1, 11: 0}, 2, 0)
	return ethernet(MAC{1, 0, 0x5e, 0, 0, 1}, from, typeIPv4, ipv4Packet([4]byte{}, [4]byte{224, 0, 0, 1}, protocolIGMP, routerAlert, query))
}

// QueryMLD is QueryIGMP for IPv6 (RFC 3810 §5.1), whose neighbour discovery depends on multicast groups.
func QueryMLD(from MAC) []byte {
	routerAlert := []byte{protocolICMPv6, 0, 5, 2, 0, 0, 1, 0}
	query := []byte{130, 5: 100, 27: 0}
	return ethernet(MAC{0x33, 0x33, 0, 0, 0, 1}, from, typeIPv6, icmpv6Packet(linkLocal(from), [16]byte{0xff, 2, 15: 1}, 1, routerAlert, query))
}

// IPPacket returns the IPv4 or IPv6 packet of a frame with up to two VLAN tags.
func IPPacket(frame []byte) (packet []byte, ok bool) {
	if len(frame) < headerLen {
		return nil, false
	}
	at, etherType := etherPayload(frame)
	return frame[at:], etherType == typeIPv4 || etherType == typeIPv6
}
