// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"net/netip"
	"testing"

	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"tandem/internal/machine/packet"
)

// Another IP stack finds the lengths, checksums and types of our packets right.
func TestPacketsAreValid(t *testing.T) {
	from, to := MAC{2, 1}, MAC{2, 2}
	for name, frame := range map[string][]byte{"IGMP": QueryIGMP(from), "ping": AskPing(from, [4]byte{10, 0, 0, 1}, to, [4]byte{10, 0, 0, 2}),
		"echo": Echo{To: to, From: from, Host: "a", Size: 1500}.Frame()} {
		ip := header.IPv4(frame[packet.EthernetLen:])
		if !ip.IsValid(len(ip)) || !ip.IsChecksumValid() || int(ip.TotalLength()) != len(ip) || name != "echo" && checksum.Checksum(ip.Payload(), 0) != 0xffff {
			t.Errorf("%s: % x", name, frame)
		}
	}
	for kind, frame := range map[header.ICMPv6Type][]byte{header.ICMPv6MulticastListenerQuery: QueryMLD(from),
		header.ICMPv6NeighborSolicit: AskNeighbor(from, to, netip.MustParseAddr("fe80::2").As16())} {
		ip := header.IPv6(frame[packet.EthernetLen:])
		icmp := header.ICMPv6(ip.Payload())
		if ip.NextHeader() == packet.HopByHop {
			icmp = icmp[8:]
		}
		want := header.ICMPv6Checksum(header.ICMPv6ChecksumParams{Header: icmp, Src: ip.SourceAddress(), Dst: ip.DestinationAddress()})
		if !ip.IsValid(len(ip)) || icmp.Type() != kind || icmp.Checksum() != want || !header.IsV6LinkLocalUnicastAddress(ip.SourceAddress()) {
			t.Errorf("type %d: % x", kind, frame)
		}
	}
}

// An Echo is read as it was written, with or without a tag. No other input makes a parser fail.
func FuzzEcho(f *testing.F) {
	e := Echo{To: Broadcast, From: MAC{2, 1}, Reply: true, Host: "server-a", Size: 1500}
	for _, frame := range [][]byte{e.Frame(), OnVLAN(e.Frame(), 20).Data} {
		if got, ok := ParseEcho(frame); !ok || got != e {
			f.Errorf("%+v is read as %+v", e, got)
		}
		f.Add(frame)
		f.Add(frame[:60])
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		Answer(frame)
		if e, ok := ParseEcho(frame); ok && len(e.Frame()) > len(frame) {
			t.Errorf("the reply to %d bytes has %d", len(frame), len(e.Frame()))
		}
	})
}
