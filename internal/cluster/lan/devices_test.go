// SPDX-License-Identifier: Apache-2.0

package lan

import (
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"tandem/internal/core/vswitch"
)

// Nothing is answered through the port of a bond, or one that a bridge blocks. Guests and containers are not on an uplink.
func TestDevices(t *testing.T) {
	var links []netlink.Link
	cases := []struct {
		name, kind     string
		master         int
		active, uplink bool
	}{
		{"br0", "bridge", 0, true, false}, {"bond0", "bond", 1, true, true}, {"eth0", "device", 2, false, false},
		{"db0", "tuntap", 1, true, false}, {"container", "veth", 1, true, false}, {"blocked", "device", 1, false, true},
		{"br1", "bridge", 0, true, false}, {"eth2", "veth", 7, true, true},
	}
	for i, c := range cases {
		links = append(links, &netlink.GenericLink{LinkType: c.kind, LinkAttrs: netlink.LinkAttrs{Index: i + 1, Name: c.name, MasterIndex: c.master, HardwareAddr: make([]byte, 6)}})
	}
	var heard []string
	p := &Port{devices: devicesOf(links, func(port string) bool { return port != "blocked" }), looked: time.Now().Add(time.Hour),
		overhear: func(a ARP) { heard = append(heard, a.Device) }}
	for i, c := range cases {
		if d := p.device(i + 1); d.active != c.active || d.uplink != c.uplink {
			t.Errorf("%s: %+v", c.name, d)
		}
		p.handle(vswitch.GratuitousARP(vswitch.MAC{2}, [4]byte{10, 0, 0, 9}), i+1, 0)
	}
	if want := []string{"bond0", "db0", "container", "eth2"}; !slices.Equal(heard, want) {
		t.Errorf("frames counted on %v, want %v", heard, want)
	}
}

// A listener gets the untagged packets of its bridge, and learns whether any have come through the uplink.
func TestHeard(t *testing.T) {
	const bridge, uplink, guest = 1, 2, 3
	p := &Port{looked: time.Now().Add(time.Hour), overhear: func(ARP) {}, inboxes: map[string]*inbox{}, devices: map[int]device{
		bridge: {name: "br0", isBridge: true, active: true}, uplink: {name: "eth0", bridge: "br0", uplink: true, active: true}, guest: {name: "db0", bridge: "br0", active: true}}}
	p.Heard("br0")
	for _, c := range []struct {
		port    int
		vlan    uint16
		packets int
		crossed uint64
	}{{guest, 0, 1, 0}, {uplink, 0, 1, 1}, {uplink, 7, 0, 2}} {
		frame := vswitch.GratuitousARP(vswitch.MAC{2}, [4]byte{10, 0, 0, 9})
		p.handle(frame, c.port, c.vlan)
		p.handle(frame, bridge, c.vlan)
		if packets, crossed := p.Heard("br0"); len(packets) != c.packets || crossed != c.crossed {
			t.Errorf("%+v: got %v and %d", c, packets, crossed)
		}
	}
}
