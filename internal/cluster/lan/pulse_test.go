// SPDX-License-Identifier: Apache-2.0

package lan

import (
	"encoding/binary"
	"slices"
	"testing"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// The socket's filter passes pulses of both IP versions, and no other UDP packet.
func TestPulseFilter(t *testing.T) {
	vm, err := bpf.NewVM(filter)
	if err != nil {
		t.Fatal(err)
	}
	pulse := Pulse{1, 2, 3}
	for version, c := range []struct {
		etherType  uint16
		protocolAt int
	}{{unix.ETH_P_IP, 23}, {unix.ETH_P_IPV6, 20}} {
		for magic, want := range map[string]bool{pulseMagic: true, "data": false} {
			frame := slices.Concat(make([]byte, pulseAt[version]), []byte(magic), pulse[:])
			binary.BigEndian.PutUint16(frame[12:], c.etherType)
			frame[c.protocolAt] = unix.IPPROTO_UDP
			passed, _ := vm.Run(frame)
			if got, ok := parsePulse(frame); passed > 0 != want || ok != want || ok && got != pulse {
				t.Errorf("type %#x with %q: the filter passes %d bytes, and the pulse is %x, %v", c.etherType, magic, passed, got, ok)
			}
		}
	}
}
