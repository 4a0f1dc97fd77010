// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"bytes"
	"testing"

	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// A tag moves a frame's offsets, and removing it restores the frame. Other VLANs' frames are refused.
func TestTags(t *testing.T) {
	plain := event.Frame{Data: GratuitousARP(MAC{2, 1}, [4]byte{10, 0, 0, 1}), Offload: event.Offload{Flags: packet.NeedsChecksum, CsumStart: 34, CsumOffset: 6, HdrLen: 42}}
	f := AddTag(make([]byte, len(plain.Data)+TagLen), plain, 0x123)
	if !bytes.Equal(f.Data[12:18], []byte{0x81, 0, 0x01, 0x23, 0x08, 0x06}) || f.Offload.CsumStart != 38 || f.Offload.HdrLen != 46 {
		t.Fatalf("tagged: % x, %+v", f.Data, f.Offload)
	}
	f.Data[14] |= 0xe0 // a priority
	for _, other := range []event.Frame{plain, OnVLAN(plain.Data, 0x124), {Data: f.Data[:16]}} {
		if _, ok := RemoveTag(other, 0x123); ok {
			t.Errorf("% x is taken for a frame of the VLAN", other.Data)
		}
	}
	if back, ok := RemoveTag(f, 0x123); !ok || !bytes.Equal(back.Data, plain.Data) || back.Offload != plain.Offload {
		t.Errorf("untagged: % x, %+v", back.Data, back.Offload)
	}
}

// A guest can't aim an offloaded checksum at its MAC addresses or at a VLAN tag, be that its own or one that is added later.
func TestChecksumKeepsTheTag(t *testing.T) {
	plain := GratuitousARP(MAC{2}, [4]byte{10, 0, 0, 9})
	for payload, frame := range map[uint16][]byte{packet.EthernetLen: plain, packet.EthernetLen + TagLen: OnVLAN(plain, 7).Data} {
		for start := range payload + 1 {
			if Check(event.Frame{Offload: event.Offload{Flags: packet.NeedsChecksum, CsumStart: start}, Data: frame}) != (start == payload) {
				t.Errorf("a checksum at %d is misjudged in a frame whose payload is at %d", start, payload)
			}
		}
	}
}
