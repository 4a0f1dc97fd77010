// SPDX-License-Identifier: Apache-2.0

package route

import (
	"net/netip"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// The gateway and the filters judge a guest's packet by its addresses and ports. Two things could change those afterwards: an
// offload, whose checksum goes wherever the guest's driver says, and a header that names a further destination.

// IPv4 options (RFC 791 §3.1), and the IPv6 option that replaces the source address (RFC 6275 §6.3).
const (
	optionEnd         = 0
	optionNothing     = 1
	optionLooseRoute  = 131
	optionStrictRoute = 137
	optionHomeAddress = 201
)

// skipHeaders moves a packet past its options and extension headers. It reports false if they are malformed, or name another address.
func skipHeaders(p *packet.IP) bool {
	if p.From.Is4() {
		return p.Start <= len(p.Bytes) && keepsAddresses4(p.Bytes[packet.IPv4Len:p.Start])
	}
	for p.Offset == 0 && packet.IsExtension(p.Protocol) {
		kind, at := p.Protocol, p.Start
		if kind == packet.Routing || !p.SkipExtension() || p.Start > len(p.Bytes) {
			return false
		}
		if kind != packet.Fragment && !keepsAddresses6(p.Bytes[at+2:p.Start]) {
			return false
		}
	}
	if p.Offset > 0 { // a later fragment has no checksum of its own
		p.Start = len(p.Bytes)
	}
	return true
}

func keepsAddresses4(options []byte) bool {
	for len(options) > 0 && options[0] != optionEnd {
		size := 1
		if kind := options[0]; kind != optionNothing {
			if kind == optionLooseRoute || kind == optionStrictRoute || len(options) < 2 || options[1] < 2 {
				return false
			}
			size = int(options[1])
		}
		options = options[min(size, len(options)):]
	}
	return true
}

func keepsAddresses6(options []byte) bool {
	const pad1 = 0
	for len(options) > 0 {
		size := 1
		if kind := options[0]; kind != pad1 {
			if kind == optionHomeAddress || len(options) < 2 {
				return false
			}
			size = 2 + int(options[1])
		}
		options = options[min(size, len(options)):]
	}
	return true
}

// settle passes on a guest's IP packet in a form whose addresses and ports are final, or drops it. Only the usual offloads of TCP and
// UDP are left to the kernel. Any other, such as that of a tunnel in the guest, is done here, so that its result gets checked.
func settle(p packet.IP, f event.Frame, out func(event.Frame)) {
	ok, o := skipHeaders(&p), f.Offload
	end := packet.EthernetLen + p.Start
	partial := o.Flags&packet.NeedsChecksum != 0
	isPlain := p.Start == headerLen(p.From) && (p.Protocol == packet.TCP || p.Protocol == packet.UDP)
	switch {
	case !ok, partial && int(o.CsumStart) < end:
	case !partial && o.GSOType == packet.GSONone:
		out(event.Frame{Data: f.Data})
	case partial && isPlain && int(o.CsumStart) == end && int(o.CsumOffset) == packet.ChecksumAt(p.Protocol):
		out(f)
	default:
		vswitch.Segment(f, func(data []byte) { out(event.Frame{Data: data}) })
	}
}

// headerLen returns the size of an IP header without options, for the version of an address.
func headerLen(ip netip.Addr) int {
	if ip.Is4() {
		return packet.IPv4Len
	}
	return packet.IPv6Len
}
