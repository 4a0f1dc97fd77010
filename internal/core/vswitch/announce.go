// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"bytes"
	"net/netip"

	"tandem/internal/machine/packet"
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
	} else if p, isIP := parseIP(frame); isIP && p.From.Is4() {
		if ip = p.From.As4(); ip == [4]byte{} {
			ip = requested(p)
		}
	}
	return ip, ip != [4]byte{}
}

// SourceIPv6 returns the address that an IPv6 packet was sent from.
func SourceIPv6(frame []byte) (ip [16]byte, ok bool) {
	if p, isIP := parseIP(frame); isIP && p.From.Is6() {
		return p.From.As16(), true
	}
	return ip, false
}

const (
	bootpLen    = 236
	dhcpOptions = "\x63\x82\x53\x63" // RFC 2131 §3

	// Options of RFC 2132.
	optionPad       = 0
	optionRequested = 50
	optionType      = 53
	dhcpRequest     = 3
)

// requested returns the address that a DHCPREQUEST is for: its sender has been offered it.
// Some guests never send more than that before somebody talks to them.
func requested(p packet.IP) (ip [4]byte) {
	const serverPort = 67
	d, _ := p.Datagram()
	options, isDHCP := bytes.CutPrefix(d.Data[min(bootpLen, len(d.Data)):], []byte(dhcpOptions))
	if !isDHCP || d.To.Port() != serverPort {
		return ip
	}
	request := false
	for o := options; len(o) >= 2; {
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

// QueryIGMP builds a general query that asks all IPv4 hosts to report their multicast groups within 100 ms (RFC 3376 §4.1).
// It comes from the address 0.0.0.0, which never becomes a LAN's querier (RFC 4541 §2.1.1).
func QueryIGMP(from MAC) []byte {
	routerAlert, query := []byte{0x94, 4, 0, 0}, []byte{0x11, 1, 11: 0}
	return packet.Message{From: netip.IPv4Unspecified(), To: netip.AddrFrom4([4]byte{224, 0, 0, 1}), Protocol: packet.IGMP, Payload: query,
		Hops: 1, Options: routerAlert}.Frame(MAC{1, 0, 0x5e, 0, 0, 1}, from)
}

// QueryMLD is QueryIGMP for IPv6 (RFC 3810 §5.1), whose neighbour discovery depends on multicast groups.
func QueryMLD(from MAC) []byte {
	routerAlert, query := []byte{packet.ICMPv6, 0, 5, 2, 0, 0, 1, 0}, []byte{130, 5: 100, 27: 0}
	return packet.Message{From: from.linkLocal(), To: AllNodes.IP, Protocol: packet.ICMPv6, Payload: query, Hops: 1, Options: routerAlert}.Frame(AllNodes.MAC, from)
}
