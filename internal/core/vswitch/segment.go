// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"bytes"

	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// MaxFrame is the longest frame in bytes: the longest IPv4 packet, the Ethernet
// header and one VLAN tag.
const MaxFrame = 65535 + packet.EthernetLen + 4

// minGSOSize bounds how many frames one can become. TCP's smallest segment is
// 48 bytes with at most 40 of options (RFC 879, RFC 6691).
const minGSOSize = 8

const tcpChecksumAt = 16 // the offset of the checksum in the TCP header

// Check reports whether a frame is well formed: its length is that of a frame,
// and its offload says something that Segment can do. Frames that fail must be
// dropped, since the next to read them might trust the header.
func Check(f event.Frame) bool {
	if len(f.Data) < packet.EthernetLen || len(f.Data) > MaxFrame {
		return false
	}
	o := f.Offload
	if o.Flags&packet.NeedsChecksum != 0 {
		// A checksum among the MAC addresses or the VLAN tags would change them after a switch has checked them.
		if payload, _ := packet.SkipTags(f.Data); int(o.CsumStart) < payload || !packet.ChecksumFits(f) {
			return false
		}
	}
	if o.GSOType == packet.GSONone {
		return true
	}
	_, ok := parseTCP(f)
	return ok
}

// Segment does what a frame's offload leaves to be done: it completes the
// checksum, or cuts a large TCP segment into frames as a network card would.
// A frame with nothing to do goes out as it is; out may keep what it gets but
// must not write to it. It reports false, without output, if Check would.
func Segment(f event.Frame, out func([]byte)) bool {
	if !Check(f) {
		return false
	}
	if f.Offload.GSOType == packet.GSONone {
		if f.Offload.Flags&packet.NeedsChecksum == 0 {
			out(f.Data)
		} else {
			out(packet.Complete(f))
		}
		return true
	}
	h, _ := parseTCP(f)
	end, size := len(f.Data), int(f.Offload.GSOSize)
	for n := 0; ; n++ {
		from := h.payload + n*size
		to := min(from+size, end)
		out(h.cut(f.Data, n, from, to))
		if to == end {
			return true
		}
	}
}

// Partial returns a large TCP segment with a partial checksum, which virtio requires of it (Virtio 1.2 §5.1.6.4.1). A card that
// merges segments itself (LRO) has verified their checksums, and leaves none that is valid for the whole. Partial does not
// write to the frame's data. It reports false if Check would, or if the frame is not a large segment.
func Partial(f event.Frame) (event.Frame, bool) {
	if f.Offload.GSOType == packet.GSONone || !Check(f) {
		return f, false
	}
	h, _ := parseTCP(f)
	f.Data = bytes.Clone(f.Data)
	be.PutUint16(f.Data[h.tcp+tcpChecksumAt:], h.setIP(f.Data, 0))
	f.Offload.Flags, f.Offload.HdrLen = packet.NeedsChecksum, uint16(h.payload)
	f.Offload.CsumStart, f.Offload.CsumOffset = uint16(h.tcp), tcpChecksumAt
	return f, true
}

// tcpFrame is where the parts of a TCP frame begin.
type tcpFrame struct {
	ip, tcp, payload int
	v6               bool
}

// parseTCP finds the headers of a frame whose offload asks for segmentation.
func parseTCP(f event.Frame) (h tcpFrame, ok bool) {
	at, etherType := packet.SkipTags(f.Data)
	p, ok := packet.ParseIP(f.Data[at:])
	for ok && (p.Protocol == packet.HopByHop || p.Protocol == packet.Destinations) { // these leave the pseudo-header as it is
		ok = p.SkipExtension()
	}
	kind := f.Offload.GSOType &^ packet.GSOECN
	isAskedFor := etherType == packet.TypeOf(p.From) && (kind == packet.GSOTCPv4 && p.From.Is4() || kind == packet.GSOTCPv6 && p.From.Is6())
	isWholeTCP := p.Protocol == packet.TCP && !p.IsFragment() && len(p.Bytes) >= p.Start+packet.TCPLen
	if !ok || !isAskedFor || !isWholeTCP || f.Offload.GSOSize < minGSOSize || len(p.Bytes) > 65535 {
		return h, false
	}
	_, length := packet.TCPHeader(p.Bytes[p.Start:])
	h = tcpFrame{ip: at, tcp: at + p.Start, payload: at + p.Start + length, v6: p.From.Is6()}
	return h, length >= packet.TCPLen && h.payload <= len(f.Data)
}

// cut builds the n-th segment, which carries bytes from to to of the whole: its
// headers, brought up to date, and that part of its payload.
func (h tcpFrame) cut(whole []byte, n, from, to int) []byte {
	b := make([]byte, 0, h.payload+to-from)
	b = append(b, whole[:h.payload]...)
	b = append(b, whole[from:to]...)

	tcp := b[h.tcp:]
	seq := be.Uint32(tcp[4:])
	be.PutUint32(tcp[4:], seq+uint32(from-h.payload))
	if to != len(whole) {
		tcp[13] &^= packet.FIN | packet.PSH
	}
	if n > 0 {
		tcp[13] &^= packet.CWR // RFC 3168 §6.1.2: said once
	}
	pseudo := h.setIP(b, n)
	be.PutUint16(tcp[tcpChecksumAt:], 0)
	be.PutUint16(tcp[tcpChecksumAt:], ^packet.Sum(tcp, int(pseudo)))
	return b
}

// setIP writes what differs in the IP header of the n-th segment and returns the
// sum of the pseudo-header, which the TCP checksum covers (RFC 9293 §3.1, RFC 8200 §8.1).
func (h tcpFrame) setIP(b []byte, n int) (pseudo uint16) {
	ip, rest := b[h.ip:h.tcp], packet.TCP+len(b)-h.tcp
	if h.v6 {
		be.PutUint16(ip[4:], uint16(len(b)-h.ip-packet.IPv6Len))
		return packet.Sum(ip[8:40], rest)
	}
	be.PutUint16(ip[2:], uint16(len(b)-h.ip))
	id := be.Uint16(ip[4:])
	be.PutUint16(ip[4:], id+uint16(n))
	be.PutUint16(ip[10:], 0)
	be.PutUint16(ip[10:], ^packet.Sum(ip, 0))
	return packet.Sum(ip[12:20], rest)
}
