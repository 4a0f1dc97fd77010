// SPDX-License-Identifier: Apache-2.0

package route

import (
	"slices"

	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
)

// The guest learns a smaller MTU from DHCP only when it renews its lease, and never if its address was set by hand. So the
// gateway also does what any router does, and answers a packet that is too big with an ICMP error.

// quoteLen is how many bytes of a packet such an error quotes.
const quoteLen = 256

// sizeOnWire returns the size of the largest IP packet that a frame from settle stands for.
func sizeOnWire(f event.Frame) int {
	size, start := len(f.Data), int(f.Offload.CsumStart)
	if lengthAt := start + 12; f.Offload.GSOType != vswitch.GSONone && lengthAt < size {
		size = min(size, start+int(f.Data[lengthAt]>>4)*4+int(f.Offload.GSOSize))
	}
	return size - etherLen
}

// tooBig builds the error that gives the guest the MTU (RFC 1191 §4, RFC 4443 §3.2).
func (g *gateway) tooBig(p Packet, frame []byte) []byte {
	const unreachable, fragmentationNeeded, packetTooBig = 3, 4, 2
	rest := slices.Concat(be.AppendUint32(nil, uint32(g.MTU)), frame[etherLen:min(len(frame), etherLen+quoteLen)])
	if p.From.Is6() {
		return Packet{gateway6, p.From, unix.IPPROTO_ICMPV6, append([]byte{packetTooBig, 3: 0}, rest...)}.frame(g.guest, GatewayMAC)
	}
	return Packet{g.sender4(g.Addresses[0]), p.From, unix.IPPROTO_ICMP, append([]byte{unreachable, fragmentationNeeded, 3: 0}, rest...)}.frame(g.guest, GatewayMAC)
}
