// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"net/netip"
	"slices"

	"tandem/internal/machine/packet"
)

// Operations of ARP (RFC 826) and RARP (RFC 903).
const (
	ARPRequest  = 1
	ARPReply    = 2
	RARPRequest = 3
)

const arpLen = 28

// arpPrefix is hardware type 1, protocol IPv4, and their address lengths.
var arpPrefix = [6]byte{0, 1, 0x08, 0x00, 6, 4}

// ARP is a packet of ARP or RARP for IPv4 over Ethernet. All of tandem reads and writes such packets through this type.
type ARP struct {
	Op             uint16
	Sender, Target Station
}

// ParseARP reads the packet in a frame, which may have a VLAN tag.
func ParseARP(frame []byte) (a ARP, ok bool) {
	frame = skipTag(frame)
	if len(frame) < packet.EthernetLen+arpLen || [6]byte(frame[packet.EthernetLen:]) != arpPrefix {
		return ARP{}, false
	}
	b := frame[packet.EthernetLen:]
	station := func(b []byte) Station { return Station{MAC(b), netip.AddrFrom4([4]byte(b[6:]))} }
	a = ARP{be.Uint16(b[6:]), station(b[8:]), station(b[18:])}
	if packet.Type(frame) != a.etherType() {
		return ARP{}, false
	}
	return a, true
}

// Frame encodes the packet in a frame from its sender. An IP address that is not set becomes 0.0.0.0.
func (a ARP) Frame(to MAC) []byte {
	b := be.AppendUint16(slices.Clone(arpPrefix[:]), a.Op)
	for _, s := range []Station{a.Sender, a.Target} {
		ip := s.IP.As16()
		b = append(append(b, s.MAC[:]...), ip[12:]...)
	}
	return packet.Ethernet(to, a.Sender.MAC, a.etherType(), b)
}

// Reply builds the frame that answers a request with a MAC address.
func (a ARP) Reply(mac MAC) []byte {
	return ARP{ARPReply, Station{mac, a.Target.IP}, a.Sender}.Frame(a.Sender.MAC)
}

// IsAnnouncement reports whether the packet is gratuitous: its sender speaks of its own address (RFC 5227 §3).
func (a ARP) IsAnnouncement() bool { return a.Sender.IP == a.Target.IP }

// SeeksNeighbour reports whether the packet is a request for another station, and neither a probe nor an announcement.
func (a ARP) SeeksNeighbour() bool {
	return a.Op == ARPRequest && !a.Sender.IP.IsUnspecified() && !a.IsAnnouncement()
}

func (a ARP) etherType() uint16 {
	if a.Op == RARPRequest {
		return packet.TypeRARP
	}
	return packet.TypeARP
}
