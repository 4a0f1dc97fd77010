// SPDX-License-Identifier: Apache-2.0

package vswitch

import "encoding/binary"

// The size of an Ethernet header, and its types.
const (
	headerLen = 14

	typeIPv4 = 0x0800
	typeARP  = 0x0806
	typeRARP = 0x8035
	typeIPv6 = 0x86dd
)

// Announce builds the frame with which a replica that has gone live says where
// a MAC address is now: a RARP request, which needs no IP address (design §7).
func Announce(m MAC) []byte {
	return ARP{RARPRequest, Station{MAC: m}, Station{MAC: m}}.Frame(Broadcast)
}

// GratuitousARP builds an announcement for a known IPv4 address (RFC 5227 §3).
func GratuitousARP(m MAC, ip [4]byte) []byte { return AskARP(m, ip, Broadcast, ip) }

// ProbeARP builds the question who has an IPv4 address, by a station that has none of its
// own to say (RFC 5227 §2.1.1).
func ProbeARP(m MAC, ip [4]byte) []byte { return AskARP(m, [4]byte{}, Broadcast, ip) }

// announced returns the hardware address that a RARP request or a gratuitous
// ARP gives as its sender's.
func announced(frame []byte) (m MAC, ok bool) {
	a, ok := ParseARP(frame)
	m = a.Sender.MAC
	return m, ok && !tagged(frame) && (a.Op == RARPRequest || a.IsAnnouncement()) && !m.group() && m != (MAC{})
}

// IsARP reports an ARP packet for IPv4 whose sender speaks for itself.
func IsARP(frame []byte) bool {
	a, ok := ParseARP(frame)
	return ok && a.Op != RARPRequest && a.Sender.MAC == MAC(frame[6:12])
}

// SourceIPv4 returns the address that a frame was sent from: that of an IPv4 packet, or of an
// ARP packet's sender, or the one that a client of DHCP is about to have.
func SourceIPv4(frame []byte) (ip [4]byte, ok bool) {
	if a, isARP := ParseARP(frame); isARP && a.Op != RARPRequest {
		ip = a.Sender.IP.As4()
	} else if b, isIP := payloadOf(frame, typeIPv4, ipv4Len); isIP {
		if ip = [4]byte(b[12:]); ip == [4]byte{} {
			ip = requested(b)
		}
	}
	return ip, ip != [4]byte{}
}

const (
	ipv4Len     = 20                 // without options
	bootpLen    = 8 + 236            // the headers of UDP and BOOTP
	dhcpOptions = "\x63\x82\x53\x63" // RFC 2131 §3

	// Options of RFC 2132.
	optionPad       = 0
	optionRequested = 50
	optionType      = 53
	dhcpRequest     = 3
)

// requested returns the address that a DHCPREQUEST is for: its sender has been offered it.
// Some guests never send more than that before somebody talks to them.
func requested(packet []byte) (ip [4]byte) {
	const udp, serverPort = 17, 67
	at := int(packet[0]&15) * 4
	if packet[9] != udp || at < ipv4Len || len(packet) < at+bootpLen+len(dhcpOptions) ||
		binary.BigEndian.Uint16(packet[at+2:]) != serverPort || string(packet[at+bootpLen:at+bootpLen+len(dhcpOptions)]) != dhcpOptions {
		return ip
	}
	request := false
	for o := packet[at+bootpLen+len(dhcpOptions):]; len(o) >= 2; {
		if o[0] == optionPad {
			o = o[1:]
			continue
		}
		value := o[2:min(len(o), 2+int(o[1]))]
		switch {
		case o[0] == optionType && len(value) == 1:
			request = value[0] == dhcpRequest
		case o[0] == optionRequested && len(value) == len(ip):
			ip = [4]byte(value)
		}
		o = o[2+len(value):]
	}
	if !request {
		return [4]byte{}
	}
	return ip
}
