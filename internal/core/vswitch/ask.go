// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"net/netip"
	"slices"
)

// The questions by which a host finds out whether a guest answers. All go to the guest's own MAC address, so nobody else sees them.

// AskARP builds a request for an IPv4 address. The sender's address must not be 0.0.0.0: such a request tells
// a machine that is booting that somebody else wants its address (RFC 5227 §2.1.1).
func AskARP(from MAC, fromIP [4]byte, to MAC, ip [4]byte) []byte {
	return ARP{ARPRequest, Station{from, netip.AddrFrom4(fromIP)}, Station{IP: netip.AddrFrom4(ip)}}.Frame(to)
}

// UnusedAddress returns the sender's address for the ARP requests of a station that has none. It is in
// the part of 169.254.0.0/16 that no host may have (RFC 3927 §2.1).
func UnusedAddress(m MAC) [4]byte { return [4]byte{169, 254, 0, 2 + m[5]%250} }

// AskPadded builds an ARP request that is as large as an IP packet of some size. Any station answers it, so it tests the
// MTU of the path to a machine that knows nothing of tandem. Its sender's address is in the other reserved part of 169.254.0.0/16.
func AskPadded(from, to MAC, ip [4]byte, size int) []byte {
	sender := UnusedAddress(from)
	sender[2] = 255
	return append(AskARP(from, sender, to, ip), make([]byte, max(0, size-arpLen))...)
}

// AnswersPadded reports whether a frame is the answer to a request of AskPadded.
func AnswersPadded(frame []byte) bool {
	a, ok := ParseARP(frame)
	return ok && [3]byte(a.Target.IP.AsSlice()) == [3]byte{169, 254, 255}
}

// PingID marks the echo requests of AskPing.
const PingID = 0x7464

// AskPing builds an ICMP echo request.
func AskPing(from MAC, fromIP [4]byte, to MAC, ip [4]byte) []byte {
	request := withChecksum([]byte{8, 0, 0, 0, PingID >> 8, PingID & 0xff, 0, 0}, 2, 0)
	return ethernet(to, from, typeIPv4, ipv4Packet(fromIP, ip, protocolICMP, nil, request))
}

// AskNeighbor builds a neighbour solicitation for an IPv6 address (RFC 4861 §4.3).
func AskNeighbor(from, to MAC, ip [16]byte) []byte {
	request := slices.Concat([]byte{135, 7: 0}, ip[:], []byte{1, 1}, from[:])
	return ethernet(to, from, typeIPv6, icmpv6Packet(linkLocal(from), ip, 255, nil, request))
}

// Answer reads a guest's answer to one of these questions. The address has 4 or 16 bytes, and is nil for any other frame.
func Answer(frame []byte) (ip []byte, isPing bool) {
	const echoReply, neighborAdvertisement = 0, 136
	if a, _ := ParseARP(frame); a.Op == ARPReply && IsARP(frame) {
		return a.Sender.IP.AsSlice(), false
	}
	if b, ok := payloadOf(frame, typeIPv4, ipv4Len+8); ok && b[0] == 0x45 && b[9] == protocolICMP && b[ipv4Len] == echoReply && be.Uint16(b[ipv4Len+4:]) == PingID {
		return b[12:16], true
	}
	if b, ok := payloadOf(frame, typeIPv6, ipv6Len+24); ok && b[6] == protocolICMPv6 && b[ipv6Len] == neighborAdvertisement {
		return b[ipv6Len+8:][:16], false
	}
	return nil, false
}
