// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"net/netip"

	"tandem/internal/machine/packet"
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
	request := []byte{8, 0, 0, 0, PingID >> 8, PingID & 0xff, 0, 0}
	return packet.Message{From: netip.AddrFrom4(fromIP), To: netip.AddrFrom4(ip), Protocol: packet.ICMP, Payload: request, Hops: 1}.Frame(to, from)
}

// AskNeighbor builds a neighbour solicitation for an IPv6 address (RFC 4861 §4.3).
func AskNeighbor(from, to MAC, ip [16]byte) []byte {
	return Station{from, from.linkLocal()}.Ask(Station{to, netip.AddrFrom16(ip)})
}

// Answer reads a guest's answer to one of these questions. The address is zero for any other frame.
func Answer(frame []byte) (ip netip.Addr, isPing bool) {
	const echoReply = 0
	if a, _ := ParseARP(frame); a.Op == ARPReply && IsARP(frame) {
		return a.Sender.IP, false
	}
	p, _ := parseIP(frame)
	if b := p.Payload(); p.From.Is4() && p.Protocol == packet.ICMP && len(b) >= 8 && b[0] == echoReply && be.Uint16(b[4:]) == PingID {
		return p.From, true
	}
	if kind, target := Discovery(p); kind == NeighbourAdvertisement {
		return target, false
	}
	return ip, false
}
