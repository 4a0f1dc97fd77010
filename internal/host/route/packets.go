// SPDX-License-Identifier: Apache-2.0

package route

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"

	"tandem/internal/core/vswitch"
)

// Sizes of headers, in bytes.
const (
	etherLen = 14
	ipv4Len  = 20
	ipv6Len  = 40
	udpLen   = 8
)

const (
	usualHops  = 64
	onLinkHops = 255 // shows that no router has passed a packet on (RFC 4861 §3.1)
)

// Messages of neighbour discovery, and their options (RFC 4861 §4, RFC 8106 §5.1).
const (
	routerSolicitation     = 133
	routerAdvertisement    = 134
	neighbourSolicitation  = 135
	neighbourAdvertisement = 136

	optionSourceMAC = 1
	optionTargetMAC = 2
	optionMTU       = 5
	optionDNS       = 25

	flagRouter    = 0x80
	flagSolicited = 0x40
	flagOverride  = 0x20
)

var (
	be          = binary.BigEndian
	allNodes    = netip.MustParseAddr("ff02::1")
	allNodesMAC = vswitch.MAC{0x33, 0x33, 0, 0, 0, 1}
)

// Packet is what the gateway and the daemon read of an IP packet.
type Packet struct {
	From, To netip.Addr
	protocol byte
	payload  []byte // empty for an IPv4 fragment
}

// ParsePacket reads the IP packet in a frame, which is hostile input.
func ParsePacket(frame []byte) (p Packet, ok bool) {
	if len(frame) < etherLen+ipv4Len {
		return p, false
	}
	switch b := frame[etherLen:]; {
	case etherType(frame) == unix.ETH_P_IP && b[0]>>4 == 4:
		p = Packet{From: netip.AddrFrom4([4]byte(b[12:])), To: netip.AddrFrom4([4]byte(b[16:])), protocol: b[9]}
		const fragmentBits = 0x3fff
		if head, end := int(b[0]&0xf)*4, min(len(b), int(be.Uint16(b[2:]))); head >= ipv4Len && head <= end && be.Uint16(b[6:])&fragmentBits == 0 {
			p.payload = b[head:end]
		}
		return p, true
	case etherType(frame) == unix.ETH_P_IPV6 && len(b) >= ipv6Len && b[0]>>4 == 6:
		end := min(len(b), ipv6Len+int(be.Uint16(b[4:])))
		return Packet{netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:])), b[6], b[ipv6Len:end]}, true
	}
	return p, false
}

func etherType(frame []byte) uint16 { return be.Uint16(frame[12:]) }

// datagram is a UDP packet.
type datagram struct {
	from, to netip.AddrPort
	data     []byte
}

func (p Packet) datagram() (d datagram, ok bool) {
	if p.protocol != unix.IPPROTO_UDP || len(p.payload) < udpLen {
		return d, false
	}
	return datagram{netip.AddrPortFrom(p.From, be.Uint16(p.payload)), netip.AddrPortFrom(p.To, be.Uint16(p.payload[2:])), p.payload[udpLen:]}, true
}

func (d datagram) frame(to, from vswitch.MAC) []byte {
	head := be.AppendUint16(be.AppendUint16(be.AppendUint16(nil, d.from.Port()), d.to.Port()), uint16(udpLen+len(d.data)))
	return Packet{d.from.Addr(), d.to.Addr(), unix.IPPROTO_UDP, slices.Concat(head, []byte{0, 0}, d.data)}.frame(to, from)
}

// discovery returns the kind of a message of neighbour discovery, or 0. Messages about a neighbour have a target.
func (p Packet) discovery() (kind byte, target netip.Addr) {
	if p.protocol != unix.IPPROTO_ICMPV6 || !p.To.Is6() || len(p.payload) < 8 {
		return 0, target
	}
	kind = p.payload[0]
	switch {
	case kind == routerSolicitation:
		return kind, target
	case (kind == neighbourSolicitation || kind == neighbourAdvertisement) && len(p.payload) >= 24:
		return kind, netip.AddrFrom16([16]byte(p.payload[8:]))
	}
	return 0, target
}

// frame encodes a packet of UDP, ICMP or ICMPv6, and fills in its checksums.
func (p Packet) frame(to, from vswitch.MAC) []byte {
	addresses, size := slices.Concat(p.From.AsSlice(), p.To.AsSlice()), uint16(len(p.payload))
	sumAt, hops, pseudoHeader := 6, byte(usualHops), slices.Concat(addresses, []byte{0, p.protocol}, be.AppendUint16(nil, size))
	switch p.protocol {
	case unix.IPPROTO_ICMPV6:
		sumAt, hops = 2, onLinkHops
	case unix.IPPROTO_ICMP:
		sumAt, pseudoHeader = 2, nil
	}
	sum := ^checksum.Checksum(slices.Concat(pseudoHeader, p.payload), 0)
	if sum == 0 { // in UDP, 0 means that there is no checksum
		sum = 0xffff
	}
	be.PutUint16(p.payload[sumAt:], sum)
	if p.To.Is6() {
		return ethernet(to, from, unix.ETH_P_IPV6, be.AppendUint16([]byte{0x60, 0, 0, 0}, size), []byte{p.protocol, hops}, addresses, p.payload)
	}
	const dontFragment = 0x40
	head := slices.Concat(be.AppendUint16([]byte{0x45, 0}, ipv4Len+size), []byte{0, 0, dontFragment, 0, hops, p.protocol, 0, 0}, addresses)
	be.PutUint16(head[10:], ^checksum.Checksum(head, 0))
	return ethernet(to, from, unix.ETH_P_IP, head, p.payload)
}

func ethernet(to, from vswitch.MAC, kind uint16, parts ...[]byte) []byte {
	return slices.Concat(append([][]byte{to[:], from[:], be.AppendUint16(nil, kind)}, parts...)...)
}

// station is one end of an exchange of ARP or neighbour discovery.
type station struct {
	mac vswitch.MAC
	ip  netip.Addr
}

func (s station) wire() vswitch.Station { return vswitch.Station{MAC: s.mac, IP: s.ip} }

// parseARP reads a packet of ARP or RARP. A routed card has no VLANs.
func parseARP(frame []byte) (vswitch.ARP, bool) {
	a, ok := vswitch.ParseARP(frame)
	return a, ok && etherType(frame) != unix.ETH_P_8021Q
}

// ask builds an ARP request or a neighbour solicitation for the address of another station.
func (s station) ask(other station) []byte {
	if s.ip.Is4() {
		return vswitch.AskARP(s.mac, s.ip.As4(), other.mac, other.ip.As4())
	}
	return s.solicit(other.ip, other)
}

// askAll is ask for a station whose MAC address is not known.
func (s station) askAll(ip netip.Addr) []byte {
	if s.ip.Is4() {
		return s.ask(station{vswitch.Broadcast, ip})
	}
	group := SolicitedNode(ip)
	return s.solicit(ip, station{vswitch.MAC(append([]byte{0x33, 0x33}, group.AsSlice()[12:]...)), group})
}

func (s station) solicit(target netip.Addr, to station) []byte {
	message := slices.Concat([]byte{neighbourSolicitation, 7: 0}, target.AsSlice(), []byte{optionSourceMAC, 1}, s.mac[:])
	return Packet{s.ip, to.ip, unix.IPPROTO_ICMPV6, message}.frame(to.mac, s.mac)
}

// answer builds the station's answer to such a question. flags are those of a neighbour advertisement.
func (s station) answer(asker station, flags byte) []byte {
	if s.ip.Is4() {
		return vswitch.ARP{Op: vswitch.ARPReply, Sender: s.wire(), Target: asker.wire()}.Frame(asker.mac)
	}
	if !asker.ip.IsMulticast() {
		flags |= flagSolicited
	}
	message := slices.Concat([]byte{neighbourAdvertisement, 4: flags | flagOverride, 7: 0}, s.ip.AsSlice(), []byte{optionTargetMAC, 1}, s.mac[:])
	return Packet{s.ip, asker.ip, unix.IPPROTO_ICMPV6, message}.frame(asker.mac, s.mac)
}

// announce builds a gratuitous ARP packet or an unsolicited neighbour advertisement for the station.
func (s station) announce() []byte {
	if s.ip.Is4() {
		return vswitch.GratuitousARP(s.mac, s.ip.As4())
	}
	return s.answer(station{allNodesMAC, allNodes}, 0)
}
