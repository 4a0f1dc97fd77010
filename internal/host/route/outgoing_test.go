// SPDX-License-Identifier: Apache-2.0

package route

import (
	"bytes"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// leaving returns what the tap gets for a frame of the guest.
func leaving(f event.Frame) (sent []event.Frame) {
	newGateway(Config{Addresses: []netip.Addr{guest4, guest6}, MTU: maxMTU}, guestMAC, func(f event.Frame) { sent = append(sent, f) }).fromGuest(f)
	return sent
}

// segment builds a TCP packet, and returns where its TCP header begins.
func segment(from, to netip.Addr) (frame []byte, start uint16) {
	frame = packet.Message{From: from, To: to, Protocol: unix.IPPROTO_TCP, Payload: append([]byte{3, 232, 0, 80, 12: 0x50, 19: 0}, make([]byte, 100)...)}.Frame(GatewayMAC, guestMAC)
	return frame, uint16(len(frame) - 120)
}

// Wherever the guest points its checksum, with or without segmentation, the wire gets the addresses that the gateway has checked. A
// DNS query to a metadata service keeps its port.
func TestOffloadsKeepWhatWasChecked(t *testing.T) {
	tcp4, _ := segment(guest4, client4)
	tcp6, _ := segment(guest6, client6)
	query := udp(guest4, metadata[2], 53, []byte("data")).Frame(GatewayMAC, guestMAC)
	for _, frame := range [][]byte{tcp4, tcp6, query} {
		want, _ := packet.InFrame(frame)
		for _, gso := range []uint8{packet.GSONone, packet.GSOTCPv4, packet.GSOTCPv6} {
			for i := range uint16(80 * 40) {
				o := event.Offload{Flags: packet.NeedsChecksum, GSOType: gso, GSOSize: 50, CsumStart: i / 40, CsumOffset: i % 40}
				for _, f := range leaving(event.Frame{Offload: o, Data: frame}) {
					f.Offload.GSOType = packet.GSONone // a card may trust the two offsets, although it cuts the segment
					vswitch.Segment(f, func(wire []byte) {
						if p, _ := packet.InFrame(wire); p.From != want.From || p.To != want.To || isForMetadata(p) || vswitch.MAC(wire) != GatewayMAC {
							t.Fatalf("with %+v, the wire gets %x", o, wire)
						}
					})
				}
			}
		}
	}
}

// The usual offloads stay with the kernel, and the gateway completes the checksum of a packet in a tunnel.
func TestOffloadsWork(t *testing.T) {
	for guest, gso := range map[netip.Addr]uint8{guest4: packet.GSOTCPv4, guest6: packet.GSOTCPv6} {
		frame, start := segment(guest, pairs[guest])
		usual := event.Offload{Flags: packet.NeedsChecksum, GSOType: gso, GSOSize: 50, CsumStart: start, CsumOffset: 16}
		if sent := leaving(event.Frame{Offload: usual, Data: frame}); len(sent) != 1 || sent[0].Offload != usual {
			t.Errorf("a large segment leaves as %+v", sent)
		}
		inner := event.Offload{Flags: packet.NeedsChecksum, CsumStart: start + 50, CsumOffset: 16}
		if sent := leaving(event.Frame{Offload: inner, Data: frame}); len(sent) != 1 || sent[0].Offload != (event.Offload{}) || bytes.Equal(sent[0].Data[start:], frame[start:]) {
			t.Errorf("a packet in a tunnel leaves as %+v", sent)
		}
	}
}

// A packet whose headers name a further address is dropped. Other options and extension headers pass.
func TestSourceRoutes(t *testing.T) {
	withOptions := func(options ...byte) []byte {
		frame, start := segment(guest4, client4)
		frame[packet.EthernetLen] += byte(len(options) / 4)
		return slices.Insert(frame, int(start), options...)
	}
	withHeaders := func(first byte, headers ...byte) []byte {
		frame, start := segment(guest6, client6)
		frame[packet.EthernetLen+6] = first
		return slices.Insert(frame, int(start), headers...)
	}
	const tcp = unix.IPPROTO_TCP
	for name, c := range map[string]struct {
		frame  []byte
		leaves bool
	}{
		"router alert":       {withOptions(148, 4, 0, 0), true},
		"loose route":        {withOptions(optionNothing, optionLooseRoute, 7, 4, 172, 17, 0, 1), false},
		"strict route":       {withOptions(optionStrictRoute, 7, 4, 172, 17, 0, 1, optionEnd), false},
		"endless option":     {withOptions(148, 0, 0, 0), false},
		"padding":            {withHeaders(unix.IPPROTO_DSTOPTS, tcp, 0, 1, 4, 0, 0, 0, 0), true},
		"later fragment":     {withHeaders(unix.IPPROTO_FRAGMENT, tcp, 0, 1, 0, 0, 0, 0, 0), true},
		"routing header":     {withHeaders(unix.IPPROTO_ROUTING, tcp, 0, 4, 1, 0, 0, 0, 0), false},
		"behind a fragment":  {withHeaders(unix.IPPROTO_FRAGMENT, unix.IPPROTO_ROUTING, 0, 0, 1, 0, 0, 0, 0, tcp, 0, 4, 1, 0, 0, 0, 0), false},
		"home address":       {withHeaders(unix.IPPROTO_DSTOPTS, tcp, 0, 0, optionHomeAddress, 3, 0, 0, 0), false},
		"header beyond data": {withHeaders(unix.IPPROTO_HOPOPTS, tcp, 200, 0, 0, 0, 0, 0, 0), false},
	} {
		if sent := leaving(event.Frame{Data: c.frame}); len(sent) > 0 != c.leaves {
			t.Errorf("%s: %d frames leave", name, len(sent))
		}
	}
}
