// SPDX-License-Identifier: Apache-2.0

package firewall

import (
	"encoding/binary"
	"net/netip"

	"tandem/internal/core/drops"
	"tandem/internal/machine/packet"
)

// Short names for the tables and conditions of this package.
const (
	icmp4, icmp6, tcp, udp = packet.ICMP, packet.ICMPv6, packet.TCP, packet.UDP
	fin, syn, rst, ack     = packet.FIN, packet.SYN, packet.RST, packet.ACK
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

// summary is what the firewall reads of a frame.
type summary struct {
	drops.Packet
	kind     kind
	flags    byte   // of TCP
	hasData  bool   // of TCP
	extended bool   // it is a first fragment, or has IPv6 extension headers
	quote    []byte // of a failure
}

// reversed returns the addresses of the packet that would answer p.
func (p summary) reversed() summary {
	p.From, p.To, p.hasData, p.extended = p.To, p.From, false, false
	switch p.kind {
	case echoRequest:
		p.kind = echoReply
	case echoReply:
		p.kind = echoRequest
	}
	return p
}

func parse(frame []byte) summary {
	switch at, etherType := packet.SkipTags(frame); etherType {
	case packet.TypeIPv4, packet.TypeIPv6:
		return parseIP(frame[at:])
	case packet.TypeARP, packet.TypeRARP:
		return summary{kind: upkeep}
	}
	return summary{kind: notIP}
}

// parseIP also reads a quoted packet, which may end 8 bytes after its IP header.
func parseIP(b []byte) (p summary) {
	ip, ok := packet.ParseIP(b)
	if !ok {
		return p
	}
	for p.extended = ip.More; packet.IsExtension(ip.Protocol) && ip.SkipExtension(); {
		p.extended = true
	}
	p.Protocol, p.From, p.To = ip.Protocol, netip.AddrPortFrom(ip.From, 0), netip.AddrPortFrom(ip.To, 0)
	if ip.End > ip.Start { // a merged packet may have no length
		b = b[:min(ip.End, len(b))]
	}
	switch {
	case ip.Offset == 1 && p.Protocol == tcp: // it could overwrite the flags (RFC 1858)
	case ip.Offset > 0:
		p.kind = laterFragment
	case ip.Start > len(b):
	case !hasKnownHeader(p.Protocol):
		p.kind = ordinary // nothing of its header is read, so it may have any length
	case ip.Start+8 > len(b):
	case p.Protocol == icmp4 && ip.From.Is4(), p.Protocol == icmp6 && ip.From.Is6():
		p.readICMP(b[ip.Start:], ip.Hops == packet.OnLinkHops || ip.From.IsLinkLocalUnicast())
	case p.Protocol == packet.IGMP && ip.To.IsMulticast():
		p.kind = upkeep
	default:
		p.readPorts(b[ip.Start:], ip.End-ip.Start)
	}
	return p
}

func hasKnownHeader(protocol byte) bool {
	switch protocol {
	case tcp, udp, icmp4, icmp6, packet.IGMP:
		return true
	}
	return packet.IsExtension(protocol)
}

func (p *summary) readPorts(b []byte, length int) {
	if p.kind = ordinary; p.Protocol == tcp || p.Protocol == udp {
		p.setPorts(packet.Ports(b))
	}
	if p.Protocol == tcp && len(b) >= 14 {
		flags, headerLen := packet.TCPHeader(b)
		p.flags, p.hasData = flags, max(length, len(b)) > headerLen
	}
}

func (p *summary) setPorts(from, to uint16) {
	p.From, p.To = netip.AddrPortFrom(p.From.Addr(), from), netip.AddrPortFrom(p.To.Addr(), to)
}

// icmpKinds has the messages that matter, by their protocol and type. Redirects are not among them.
var icmpKinds = map[[2]byte]kind{
	{icmp4, 0}: echoReply, {icmp4, 8}: echoRequest, {icmp4, 3}: failure, {icmp4, 11}: failure, {icmp4, 12}: failure,
	{icmp6, 129}: echoReply, {icmp6, 128}: echoRequest, {icmp6, 1}: failure, {icmp6, 2}: failure, {icmp6, 3}: failure, {icmp6, 4}: failure,
	{icmp6, 130}: upkeep, {icmp6, 134}: upkeep, {icmp6, 135}: upkeep, {icmp6, 136}: upkeep,
}

func (p *summary) readICMP(b []byte, onLink bool) {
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
