// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"net/netip"
	"testing"

	reference "gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"
)

var samples = []Datagram{
	{netip.MustParseAddrPort("192.0.2.1:68"), netip.MustParseAddrPort("192.0.2.2:67"), []byte("odd")},
	{netip.MustParseAddrPort("[2001:db8::1]:546"), netip.MustParseAddrPort("[2001:db8::2]:547"), []byte("even")},
}

// Parsing returns the datagram that was built and allocates nothing, and another IP stack accepts its checksum.
func TestDatagram(t *testing.T) {
	for _, want := range samples {
		frame := append(want.Frame([6]byte{2}, [6]byte{4}), 0, 0) // with Ethernet's padding
		var p IP
		var got Datagram
		allocations := testing.AllocsPerRun(1, func() {
			p, _ = InFrame(frame)
			got, _ = p.Datagram()
		})
		if got.From != want.From || got.To != want.To || !bytes.Equal(got.Data, want.Data) || allocations > 0 {
			t.Fatalf("%v is read as %v, with %v allocations", want, got, allocations)
		}
		if !header.UDP(p.Payload()).IsChecksumValid(p.From, p.To, reference.Checksum(got.Data, 0)) {
			t.Errorf("the checksum is wrong: % x", frame)
		}
	}
}

// No frame makes the parser fail, and Sum agrees with another implementation.
func FuzzFrame(f *testing.F) {
	for _, d := range samples {
		m := d.Message()
		f.Add(m.Frame([6]byte{}, [6]byte{}))
		m.Options = []byte{UDP, 0, 1, 4, 7: 0}
		f.Add(m.Frame([6]byte{}, [6]byte{}))
	}
	f.Add(bytes.Repeat([]byte{0xff}, 31))
	f.Fuzz(func(t *testing.T, frame []byte) {
		at, _ := SkipTags(frame)
		p, ok := ParseIP(frame[at:])
		for ok {
			p.Datagram()
			ok = p.SkipExtension()
		}
		if got, want := Sum(frame, 0), reference.Checksum(frame, 0); got != want {
			t.Errorf("the sum is %#x, want %#x", got, want)
		}
	})
}
