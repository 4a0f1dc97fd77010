// SPDX-License-Identifier: Apache-2.0

package route

import (
	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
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

// headers is where the IP headers of a frame end, and which protocol follows them.
type headers struct {
	end      int
	protocol byte
	extended bool // by options or extension headers
}

// headersOf reads the headers of a frame that ParsePacket accepts. It reports false if they are malformed, or name another address.
func headersOf(frame []byte) (h headers, ok bool) {
	if etherType(frame) == unix.ETH_P_IP {
		const options = etherLen + ipv4Len
		h = headers{end: etherLen + int(frame[etherLen]&0xf)*4, protocol: frame[etherLen+9]}
		h.extended = h.end > options
		return h, h.end >= options && h.end <= len(frame) && keepsAddresses4(frame[options:h.end])
	}
	for h = (headers{end: etherLen + ipv6Len, protocol: frame[etherLen+6]}); ; h.extended = true {
		rest, size := frame[h.end:], 8
		switch h.protocol {
		case unix.IPPROTO_ROUTING:
			return h, false
		case unix.IPPROTO_HOPOPTS, unix.IPPROTO_DSTOPTS:
			if len(rest) >= size {
				size += int(rest[1]) * 8
			}
			if len(rest) < size || !keepsAddresses6(rest[2:size]) {
				return h, false
			}
		case unix.IPPROTO_FRAGMENT:
			if len(rest) < size || be.Uint16(rest[2:])>>3 != 0 { // only the first fragment has further headers
				return headers{len(frame), h.protocol, true}, len(rest) >= size
			}
		default:
			return h, true
		}
		h.end, h.protocol = h.end+size, rest[0]
	}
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

// checksumAt is where TCP and UDP have their checksums.
var checksumAt = map[byte]uint16{unix.IPPROTO_TCP: 16, unix.IPPROTO_UDP: 6}

// settle passes on a guest's IP packet in a form whose addresses and ports are final, or drops it. Only the usual offloads of TCP and
// UDP are left to the kernel. Any other, such as that of a tunnel in the guest, is done here, so that its result gets checked.
func settle(f event.Frame, out func(event.Frame)) {
	h, ok := headersOf(f.Data)
	o := f.Offload
	partial := o.Flags&vswitch.NeedsChecksum != 0
	usualOffset, hasChecksum := checksumAt[h.protocol]
	switch {
	case !ok, partial && int(o.CsumStart) < h.end:
	case !partial && o.GSOType == vswitch.GSONone:
		out(event.Frame{Data: f.Data})
	case partial && !h.extended && hasChecksum && int(o.CsumStart) == h.end && o.CsumOffset == usualOffset:
		out(f)
	default:
		vswitch.Segment(f, func(data []byte) { out(event.Frame{Data: data}) })
	}
}
