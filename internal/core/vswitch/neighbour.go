// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"net/netip"
	"slices"

	"tandem/internal/machine/packet"
)

// Messages of neighbour discovery, and their options and flags (RFC 4861 §4).
const (
	RouterSolicitation     = 133
	NeighbourSolicitation  = 135
	NeighbourAdvertisement = 136

	OptionSourceMAC = 1
	optionTargetMAC = 2

	FlagRouter    = 0x80
	flagSolicited = 0x40
	flagOverride  = 0x20
)

// Station is one end of an exchange of ARP or neighbour discovery. The version of its IP address says which.
type Station struct {
	MAC MAC
	IP  netip.Addr
}

// AllNodes is the multicast group of all IPv6 stations on a link.
var AllNodes = Station{MAC{0x33, 0x33, 0, 0, 0, 1}, netip.IPv6LinkLocalAllNodes()}

// Discovery returns the kind of a message of neighbour discovery, or 0. Messages about a neighbour have a target.
func Discovery(p packet.IP) (kind byte, target netip.Addr) {
	switch b := p.Payload(); {
	case p.Protocol != packet.ICMPv6 || !p.To.Is6() || len(b) < 8:
	case b[0] == RouterSolicitation:
		return b[0], target
	case (b[0] == NeighbourSolicitation || b[0] == NeighbourAdvertisement) && len(b) >= 24:
		return b[0], netip.AddrFrom16([16]byte(b[8:]))
	}
	return 0, target
}

// Ask builds an ARP request or a neighbour solicitation for the address of another station.
func (s Station) Ask(other Station) []byte {
	if s.IP.Is4() {
		return AskARP(s.MAC, s.IP.As4(), other.MAC, other.IP.As4())
	}
	return s.solicit(other.IP, other)
}

// AskAll is Ask for a station whose MAC address is not known.
func (s Station) AskAll(ip netip.Addr) []byte {
	if s.IP.Is4() {
		return s.Ask(Station{Broadcast, ip})
	}
	group := SolicitedNode(ip)
	return s.solicit(ip, Station{MAC(append([]byte{0x33, 0x33}, group.AsSlice()[12:]...)), group})
}

func (s Station) solicit(target netip.Addr, to Station) []byte {
	return s.ICMPv6To(to, []byte{NeighbourSolicitation, 7: 0}, target.AsSlice(), []byte{OptionSourceMAC, 1}, s.MAC[:])
}

// Answer builds the station's answer to such a question. flags are those of a neighbour advertisement.
func (s Station) Answer(asker Station, flags byte) []byte {
	if s.IP.Is4() {
		return ARP{ARPReply, s, asker}.Frame(asker.MAC)
	}
	if !asker.IP.IsMulticast() {
		flags |= flagSolicited
	}
	return s.ICMPv6To(asker, []byte{NeighbourAdvertisement, 4: flags | flagOverride, 7: 0}, s.IP.AsSlice(), []byte{optionTargetMAC, 1}, s.MAC[:])
}

// Announce builds a gratuitous ARP packet or an unsolicited neighbour advertisement for the station.
func (s Station) Announce() []byte {
	if s.IP.Is4() {
		return GratuitousARP(s.MAC, s.IP.As4())
	}
	return s.Answer(AllNodes, 0)
}

// ICMPv6To builds the frame of a message to another station from the message's parts.
func (s Station) ICMPv6To(to Station, parts ...[]byte) []byte {
	return packet.Message{From: s.IP, To: to.IP, Protocol: packet.ICMPv6, Payload: slices.Concat(parts...)}.Frame(to.MAC, s.MAC)
}

// SolicitedNode returns the multicast group in which an IPv6 address is asked for (RFC 4291 §2.7.1).
func SolicitedNode(ip netip.Addr) netip.Addr {
	b := ip.As16()
	return netip.AddrFrom16([16]byte{0xff, 2, 11: 1, 0xff, b[13], b[14], b[15]})
}

// linkLocal is the IPv6 address that a MAC address stands for (RFC 4291, appendix A).
func (m MAC) linkLocal() netip.Addr {
	return netip.AddrFrom16([16]byte{0xfe, 0x80, 8: m[0] ^ 2, m[1], m[2], 0xff, 0xfe, m[3], m[4], m[5]})
}
