// SPDX-License-Identifier: Apache-2.0

// Package packet reads and builds IP packets in Ethernet frames (RFC 791, RFC 8200), and computes their checksums.
//
// Whatever it reads is hostile input. Reading copies nothing and allocates nothing, because the firewall does it for each frame.
package packet

import (
	"encoding/binary"
	"net/netip"
)

// Sizes of headers without their options, in bytes.
const (
	EthernetLen = 14
	IPv4Len     = 20
	IPv6Len     = 40
	UDPLen      = 8
	TCPLen      = 20
)

// EtherTypes.
const (
	TypeIPv4 = 0x0800
	TypeARP  = 0x0806
	TypeRARP = 0x8035
	TypeVLAN = 0x8100
	TypeIPv6 = 0x86dd
	typeQinQ = 0x88a8
)

// IP protocols and IPv6 extension headers.
const (
	HopByHop     = 0
	ICMP         = 1
	IGMP         = 2
	TCP          = 6
	UDP          = 17
	Routing      = 43
	Fragment     = 44
	ICMPv6       = 58
	Destinations = 60
)

// TCP flags (RFC 9293 §3.1, RFC 3168 §6.1).
const (
	FIN = 0x01
	SYN = 0x02
	RST = 0x04
	PSH = 0x08
	ACK = 0x10
	CWR = 0x80
)

var be = binary.BigEndian

// Type returns the outermost EtherType of a frame, or 0 if the frame is too short to have one.
func Type(frame []byte) uint16 {
	if len(frame) < EthernetLen {
		return 0
	}
	return be.Uint16(frame[12:])
}

// SkipTags returns where a frame's payload begins behind up to two VLAN tags (802.1Q, 802.1ad), and its EtherType.
func SkipTags(frame []byte) (at int, etherType uint16) {
	at, etherType = min(EthernetLen, len(frame)), Type(frame)
	for tags := 0; tags < 2 && (etherType == TypeVLAN || etherType == typeQinQ) && len(frame) >= at+4; tags++ {
		at, etherType = at+4, be.Uint16(frame[at+2:])
	}
	return at, etherType
}

// IP is a packet whose header has been read. Start and End are what the header claims, so they may lie beyond Bytes.
type IP struct {
	Bytes    []byte // from the IP header to the end of the frame
	From, To netip.Addr
	Start    int  // of the header of Protocol
	End      int  // of the packet; a segment that a card has merged may claim too little
	Offset   int  // of a fragment, in units of 8 bytes
	More     bool // more fragments follow
	Protocol byte
	Hops     byte
}

// ParseIP reads the header of either IP version. It leaves the extension headers of IPv6 to SkipExtension.
func ParseIP(b []byte) (p IP, ok bool) {
	switch {
	case len(b) >= IPv4Len && b[0]>>4 == 4 && b[0]&15 >= IPv4Len/4:
		p.From, p.To, p.Protocol, p.Hops = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:])), b[9], b[8]
		p.Start, p.End = int(b[0]&15)*4, int(be.Uint16(b[2:]))
		p.Offset, p.More = int(be.Uint16(b[6:])&0x1fff), b[6]&0x20 != 0
	case len(b) >= IPv6Len && b[0]>>4 == 6:
		p.From, p.To, p.Protocol, p.Hops = netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:])), b[6], b[7]
		p.Start, p.End = IPv6Len, IPv6Len+int(be.Uint16(b[4:]))
	default:
		return p, false
	}
	p.Bytes = b
	return p, true
}

// InFrame reads the packet in a frame that has no VLAN tag, and whose EtherType is that of the packet's IP version.
func InFrame(frame []byte) (p IP, ok bool) {
	if etherType := Type(frame); etherType == TypeIPv4 || etherType == TypeIPv6 {
		p, ok = ParseIP(frame[EthernetLen:])
		ok = ok && etherType == TypeOf(p.From)
	}
	return p, ok
}

// TypeOf returns the EtherType of an address's IP version.
func TypeOf(ip netip.Addr) uint16 {
	if ip.Is4() {
		return TypeIPv4
	}
	return TypeIPv6
}

// IsExtension reports whether a protocol is an extension header that SkipExtension knows.
func IsExtension(protocol byte) bool {
	return protocol == HopByHop || protocol == Routing || protocol == Fragment || protocol == Destinations
}

// SkipExtension moves Start and Protocol past one IPv6 extension header. It reports false if there is none, or if its first 8
// bytes are missing. Only the first fragment of a packet has further headers.
func (p *IP) SkipExtension() bool {
	if !IsExtension(p.Protocol) || p.From.Is4() || p.Offset > 0 || p.Start+8 > len(p.Bytes) {
		return false
	}
	h := p.Bytes[p.Start:]
	if p.Protocol == Fragment {
		p.Offset, p.More = int(be.Uint16(h[2:])>>3), h[3]&1 != 0
	} else {
		p.Start += 8 * int(h[1])
	}
	p.Protocol, p.Start = h[0], p.Start+8
	return true
}

// IsFragment reports whether the packet is only a part of what its sender has sent.
func (p *IP) IsFragment() bool { return p.More || p.Offset > 0 }

// Payload returns the message of Protocol, as far as the frame has it. It is empty for a fragment.
func (p *IP) Payload() []byte {
	if end := min(p.End, len(p.Bytes)); p.Start <= end && !p.IsFragment() {
		return p.Bytes[p.Start:end]
	}
	return nil
}

// Ports returns the ports in the first 4 bytes of a TCP or UDP header.
func Ports(header []byte) (from, to uint16) { return be.Uint16(header), be.Uint16(header[2:]) }

// TCPHeader returns the flags and the length of a TCP header, of which it needs 14 bytes.
func TCPHeader(header []byte) (flags byte, length int) { return header[13], int(header[12]>>4) * 4 }

// Datagram is a UDP packet.
type Datagram struct {
	From, To netip.AddrPort
	Data     []byte
}

// Datagram returns the packet as a datagram, if it is one.
func (p *IP) Datagram() (d Datagram, ok bool) {
	b := p.Payload()
	if p.Protocol != UDP || len(b) < UDPLen {
		return d, false
	}
	from, to := Ports(b)
	return Datagram{netip.AddrPortFrom(p.From, from), netip.AddrPortFrom(p.To, to), b[UDPLen:]}, true
}
