// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// A VLAN tag (IEEE 802.1Q §9) follows the two addresses: its EtherType, a priority and the VLAN's ID.
const (
	TagLen  = 4
	MaxVLAN = 4094

	addressesLen = 12
	idMask       = 0xfff
)

// VLAN returns the ID in a frame's outer tag, or 0 if it has none.
func VLAN(frame []byte) uint16 {
	if !tagged(frame) {
		return 0
	}
	return be.Uint16(frame[packet.EthernetLen:]) & idMask
}

func tagged(frame []byte) bool {
	return len(frame) >= packet.EthernetLen+TagLen && packet.Type(frame) == packet.TypeVLAN
}

// AddTag copies a frame into buf, which must be TagLen bytes longer, and gives it a VLAN's tag.
func AddTag(buf []byte, f event.Frame, id uint16) event.Frame {
	copy(buf, f.Data[:addressesLen])
	be.PutUint32(buf[addressesLen:], packet.TypeVLAN<<16|uint32(id))
	copy(buf[addressesLen+TagLen:], f.Data[addressesLen:])
	if f.Offload.Flags&packet.NeedsChecksum != 0 {
		f.Offload.CsumStart += TagLen
	}
	if f.Offload.HdrLen != 0 {
		f.Offload.HdrLen += TagLen
	}
	f.Data = buf
	return f
}

// RemoveTag removes a VLAN's tag by overwriting the frame. It reports false for a frame of another
// VLAN, or of none.
func RemoveTag(f event.Frame, id uint16) (event.Frame, bool) {
	partial := f.Offload.Flags&packet.NeedsChecksum != 0
	if VLAN(f.Data) != id || partial && f.Offload.CsumStart < packet.EthernetLen+TagLen {
		return event.Frame{}, false
	}
	copy(f.Data[TagLen:], f.Data[:addressesLen])
	f.Data = f.Data[TagLen:]
	if partial {
		f.Offload.CsumStart -= TagLen
	}
	f.Offload.HdrLen -= min(f.Offload.HdrLen, TagLen)
	return f, true
}

// OnVLAN returns a frame without offloads with a VLAN's tag, or as it is for ID 0.
func OnVLAN(frame []byte, id uint16) event.Frame {
	f := event.Frame{Data: frame}
	if id == 0 {
		return f
	}
	return AddTag(make([]byte, len(frame)+TagLen), f, id)
}

// skipTag drops the first bytes of a tagged frame, so that its EtherType and payload are where an
// untagged frame has them. The addresses of the result mean nothing.
func skipTag(frame []byte) []byte {
	if tagged(frame) {
		return frame[TagLen:]
	}
	return frame
}

// parseIP reads the packet in a frame that may have one tag.
func parseIP(frame []byte) (packet.IP, bool) { return packet.InFrame(skipTag(frame)) }
