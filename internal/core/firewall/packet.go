// SPDX-License-Identifier: Apache-2.0

package firewall

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"tandem/internal/core/drops"
	"tandem/internal/core/vswitch"
)

// IP protocols and IPv6 extension headers.
const (
	hopByHop     = 0
	icmp4        = 1
	igmp         = 2
	tcp          = 6
	udp          = 17
	routing      = 43
	fragment     = 44
	icmp6        = 58
	destinations = 60
)

// TCP flags.
const (
	fin = 1 << iota
	syn
	rst
	_
	ack
)

var be = binary.BigEndian

// kind says how a packet is judged.
type kind uint8

const (
	malformed     kind = iota
	notIP              // nor ARP
	upkeep             // ARP, neighbour discovery and multicast queries, without which no address works
	laterFragment      // has no ports
	failure            // an ICMP error about the packet that it quotes
	ordinary
	echoRequest // both ports are its identifier
	echoReply
)

func (k kind) hasFlow() bool { return k >= ordinary }

// packet is what the firewall reads of a frame.
type packet struct {
	drops.Packet
	kind     kind
	flags    byte   // of TCP
	hasData  bool   // of TCP
	extended bool   // it is a first fragment, or has IPv6 extension headers
	quote    []byte // of a failure
}

// reversed returns the addresses of the packet that would answer p.
func (p packet) reversed() packet {
	p.From, p.To, p.hasData, p.extended = p.To, p.From, false, false
	switch p.kind {
	case echoRequest:
		p.kind = echoReply
	case echoReply:
		p.kind = echoRequest
	}
	return p
}

func parse(frame []byte) packet {
	if vswitch.HasARP(frame) {
		return packet{kind: upkeep}
	}
	b, isIP := vswitch.IPPacket(frame)
	if !isIP {
		return packet{kind: notIP}
	}
	return parseIP(b)
}

// parseIP also reads a quoted packet, which may end 8 bytes after its IP header.
func parseIP(b []byte) (p packet) {
	var from, to netip.Addr
	var start, end, offset int // of the payload; offset is that of a fragment, in units of 8 bytes
	onLink := false
	switch {
	case len(b) >= 20 && b[0]>>4 == 4 && b[0]&15 >= 5:
		from, to, p.Protocol = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:])), b[9]
		start, end, offset = int(b[0]&15)*4, int(be.Uint16(b[2:])), int(be.Uint16(b[6:])&0x1fff)
		p.extended = b[6]&0x20 != 0
	case len(b) >= 40 && b[0]>>4 == 6:
		from, to = netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:]))
		p.Protocol, start, offset = skipExtensions(b)
		p.extended = start > 40
		end, onLink = 40+int(be.Uint16(b[4:])), b[7] == 255 || from.IsLinkLocalUnicast()
	default:
		return p
	}
	p.From, p.To = netip.AddrPortFrom(from, 0), netip.AddrPortFrom(to, 0)
	if end > start { // a merged packet may have no length
		b = b[:min(end, len(b))]
	}
	switch {
	case offset == 1 && p.Protocol == tcp: // it could overwrite the flags (RFC 1858)
	case offset > 0:
		p.kind = laterFragment
	case start > len(b):
	case !slices.Contains([]byte{tcp, udp, icmp4, icmp6, igmp, hopByHop, routing, fragment, destinations}, p.Protocol):
		p.kind = ordinary // nothing of its header is read, so it may have any length
	case start+8 > len(b):
	case p.Protocol == icmp4 && from.Is4(), p.Protocol == icmp6 && from.Is6():
		p.readICMP(b[start:], onLink)
	case p.Protocol == igmp && to.IsMulticast():
		p.kind = upkeep
	default:
		p.readPorts(b[start:], end-start)
	}
	return p
}

// skipExtensions returns the protocol after an IPv6 packet's extension headers, where its header starts, and a fragment's offset.
func skipExtensions(b []byte) (protocol byte, start, offset int) {
	protocol, start = b[6], 40
	for offset == 0 && start+8 <= len(b) {
		switch h := b[start:]; protocol {
		case hopByHop, routing, destinations:
			protocol, start = h[0], start+8+8*int(h[1])
		case fragment:
			protocol, start, offset = h[0], start+8, int(be.Uint16(h[2:])>>3)
		default:
			return protocol, start, 0
		}
	}
	return protocol, start, offset
}

func (p *packet) readPorts(b []byte, length int) {
	if p.kind = ordinary; p.Protocol == tcp || p.Protocol == udp {
		p.setPorts(be.Uint16(b), be.Uint16(b[2:]))
	}
	if p.Protocol == tcp && len(b) >= 14 {
		p.flags, p.hasData = b[13], max(length, len(b)) > int(b[12]>>4)*4
	}
}

func (p *packet) setPorts(from, to uint16) {
	p.From, p.To = netip.AddrPortFrom(p.From.Addr(), from), netip.AddrPortFrom(p.To.Addr(), to)
}

// icmpKinds has the messages that matter, by their protocol and type. Redirects are not among them.
var icmpKinds = map[[2]byte]kind{
	{icmp4, 0}: echoReply, {icmp4, 8}: echoRequest, {icmp4, 3}: failure, {icmp4, 11}: failure, {icmp4, 12}: failure,
	{icmp6, 129}: echoReply, {icmp6, 128}: echoRequest, {icmp6, 1}: failure, {icmp6, 2}: failure, {icmp6, 3}: failure, {icmp6, 4}: failure,
	{icmp6, 130}: upkeep, {icmp6, 134}: upkeep, {icmp6, 135}: upkeep, {icmp6, 136}: upkeep,
}

func (p *packet) readICMP(b []byte, onLink bool) {
	switch k, known := icmpKinds[[2]byte{p.Protocol, b[0]}]; {
	case !known, k == upkeep && !onLink:
		p.kind = ordinary
	case k == echoRequest, k == echoReply:
		p.kind = k
		p.setPorts(be.Uint16(b[4:]), be.Uint16(b[4:]))
	default:
		p.kind, p.quote = k, b[8:]
	}
}
