// SPDX-License-Identifier: Apache-2.0

package lan

import (
	"encoding/binary"
	"slices"
	"testing"

	"tandem/internal/base/tooltest"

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

// With unnumbered BGP, a server's address is on its loopback device.
func TestAddressToward(t *testing.T) {
	for _, device := range []string{"up0", "lo"} {
		t.Run(device, func(t *testing.T) {
			if !tooltest.Isolated(t, 0) {
				return
			}
			tooltest.IP(t, "link add up0 type veth peer name peer0", "link set lo up", "link set up0 up", "link set peer0 up",
				"addr add 192.0.2.1/32 dev "+device, "route add 0.0.0.0/0 via inet6 fe80::1 dev up0")
			if got := AddressToward("198.51.100.7"); got.String() != "192.0.2.1" {
				t.Errorf("the address for pulses is %v", got)
			}
		})
	}
}
