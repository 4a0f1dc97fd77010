// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
	"tandem/internal/machine/virtio/net"
)

// Segments that the server's card has merged reach every driver: whole with a partial checksum, or else cut up again.
func TestFitMergedSegments(t *testing.T) {
	const dataValid = 2
	v4, v6 := make([]byte, 54+20), make([]byte, 74+20)
	v4[12], v4[14], v4[23], v4[46] = 0x08, 0x45, 6, 5<<4
	v6[12], v6[13], v6[14], v6[20], v6[66] = 0x86, 0xdd, 0x60, 6, 5<<4
	for _, driver := range []net.Offloads{{}, {CSum: true}, {CSum: true, TSO4: true}, {CSum: true, TSO6: true}, {TSO4: true, TSO6: true}} {
		for kind, data := range map[uint8][]byte{packet.GSOTCPv4: v4, packet.GSOTCPv6: v6, packet.GSOTCPv4 | packet.GSOECN: v4} {
			for _, flags := range []uint8{0, dataValid} {
				got := fit(driver, []event.Frame{{Offload: event.Offload{Flags: flags, GSOType: kind, GSOSize: 10}, Data: data}}, func([]byte) bool { return true })
				frames, want := 2, event.Offload{}
				if driver.CSum && (kind == packet.GSOTCPv4 && driver.TSO4 || kind == packet.GSOTCPv6 && driver.TSO6) {
					payload := uint16(len(data) - 20)
					frames, want = 1, event.Offload{Flags: packet.NeedsChecksum, GSOType: kind, GSOSize: 10, HdrLen: payload, CsumStart: payload - 20, CsumOffset: 16}
				}
				if len(got) != frames || got[0].Offload != want {
					t.Errorf("driver %+v, type %#x, flags %d: got %+v", driver, kind, flags, got)
				}
			}
		}
	}
}

// The firewall sees the bytes that the guest gets, also if the sender has its checksum written over a header.
func TestFitJudgesTheResult(t *testing.T) {
	const portAt = 36
	sent := []byte{12: 8, 14: 0x45, 17: 28, 23: 17, portAt + 1: 53, 39: 8, 41: 0}
	frames := []event.Frame{{Offload: event.Offload{Flags: packet.NeedsChecksum, CsumStart: 34, CsumOffset: 6}, Data: sent},
		{Offload: event.Offload{Flags: packet.NeedsChecksum, CsumStart: 34, CsumOffset: 2}, Data: sent}}
	isForPort := func(frame []byte) bool { return [2]byte(frame[portAt:]) == [2]byte{0, 53} }
	if got := fit(net.Offloads{}, frames, isForPort); len(got) != 1 || !isForPort(got[0].Data) {
		t.Errorf("the guest gets %v", got)
	}
}
