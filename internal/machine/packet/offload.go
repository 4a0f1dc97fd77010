// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/bits"

	"tandem/internal/machine/event"
)

// Guests see the results of this file through their network cards, so these never change (design §3).

// Values of event.Offload (Virtio 1.2 §5.1.6).
const (
	NeedsChecksum = 1
	DataValid     = 2

	GSONone  = 0
	GSOTCPv4 = 1
	GSOTCPv6 = 4
	GSOECN   = 0x80
)

// OffloadLen is the size of struct virtio_net_hdr without num_buffers.
const OffloadLen = 10

var le = binary.LittleEndian

// ParseOffload reads that struct from at least OffloadLen bytes.
func ParseOffload(b []byte) event.Offload {
	return event.Offload{Flags: b[0], GSOType: b[1], HdrLen: le.Uint16(b[2:]), GSOSize: le.Uint16(b[4:]), CsumStart: le.Uint16(b[6:]), CsumOffset: le.Uint16(b[8:])}
}

// AppendOffload appends that struct.
func AppendOffload(b []byte, o event.Offload) []byte {
	b = le.AppendUint16(le.AppendUint16(append(b, o.Flags, o.GSOType), o.HdrLen), o.GSOSize)
	return le.AppendUint16(le.AppendUint16(b, o.CsumStart), o.CsumOffset)
}

// ChecksumFits reports whether the field of a partial checksum lies within its frame.
func ChecksumFits(f event.Frame) bool {
	return int(f.Offload.CsumStart)+int(f.Offload.CsumOffset)+2 <= len(f.Data)
}

// Complete returns a copy of a frame's data in which a partial checksum that fits is finished. Its field holds the sum of the
// pseudo-header already (Virtio 1.2 §5.1.6.4.1).
func Complete(f event.Frame) []byte {
	b := bytes.Clone(f.Data)
	covered := b[f.Offload.CsumStart:]
	be.PutUint16(covered[f.Offload.CsumOffset:], checksum(covered, 0))
	return b
}

// checksum never returns 0, which means "no checksum" to UDP (RFC 768). To other protocols, 0xffff is the same number.
func checksum(b []byte, start int) uint16 { return cmp.Or(^Sum(b, start), 0xffff) }

// Sum adds bytes to an Internet checksum (RFC 1071).
func Sum(b []byte, start int) uint16 {
	s, carry := uint64(start), uint64(0)
	for ; len(b) >= 8; b = b[8:] {
		s, carry = bits.Add64(s, be.Uint64(b), carry)
	}
	var rest [8]byte
	copy(rest[:], b)
	s, carry = bits.Add64(s, be.Uint64(rest[:]), carry)
	s = s>>32 + s&0xffff_ffff + carry
	for s > 0xffff {
		s = s>>16 + s&0xffff
	}
	return uint16(s)
}
