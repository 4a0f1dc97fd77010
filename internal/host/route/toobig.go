// SPDX-License-Identifier: Apache-2.0

package route

import (
	"slices"

	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// The guest learns a smaller MTU from DHCP only when it renews its lease, and never if its address was set by hand. So the
// gateway also does what any router does, and answers a packet that is too big with an ICMP error.

// quoteLen is how many bytes of a packet such an error quotes.
const quoteLen = 256

// sizeOnWire returns the size of the largest IP packet that a frame from settle stands for.
func sizeOnWire(f event.Frame) int {
	size, start := len(f.Data), int(f.Offload.CsumStart)
	if f.Offload.GSOType != packet.GSONone && start+packet.TCPLen <= size {
		_, length := packet.TCPHeader(f.Data[start:])
		size = min(size, start+length+int(f.Offload.GSOSize))
	}
	return size - packet.EthernetLen
}

// tooBig builds the error that gives the guest the MTU (RFC 1191 §4, RFC 4443 §3.2).
func (g *gateway) tooBig(p packet.IP) []byte {
	const unreachable, fragmentationNeeded, packetTooBig = 3, 4, 2
	rest := slices.Concat(be.AppendUint32(nil, uint32(g.MTU)), p.Bytes[:min(len(p.Bytes), quoteLen)])
	if p.From.Is6() {
		return packet.Message{From: gateway6, To: p.From, Protocol: packet.ICMPv6, Payload: append([]byte{packetTooBig, 3: 0}, rest...)}.Frame(g.guest, GatewayMAC)
	}
	return packet.Message{From: g.sender4(g.Addresses[0]), To: p.From, Protocol: packet.ICMP, Payload: append([]byte{unreachable, fragmentationNeeded, 3: 0}, rest...)}.Frame(g.guest, GatewayMAC)
}
