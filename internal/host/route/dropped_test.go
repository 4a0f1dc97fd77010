// SPDX-License-Identifier: Apache-2.0

package route

import (
	"net/netip"
	"testing"

	"tandem/internal/core/drops"
)

// The gateway says why it drops a packet of the guest, and which packet that was.
func TestDropsAreCounted(t *testing.T) {
	for reason, addresses := range map[drops.Reason][2]netip.Addr{
		drops.ForeignSource: {ip("10.8.0.2"), client4},
		drops.Metadata:      {guest4, ip("100.100.100.200")},
		drops.Unroutable:    {guest6, ip("fe80::7")},
	} {
		b := newBench()
		d := udp(addresses[0], addresses[1], 80, nil)
		b.says(udp(guest4, client4, 80, nil).frame(GatewayMAC, guestMAC))
		sent, _ := b.says(d.frame(GatewayMAC, guestMAC))
		want := drops.Total{Reason: reason, Packets: 1, Last: drops.Packet{Protocol: 17, From: d.from, To: d.to}}
		if got := b.dropped.Totals(); len(sent) > 0 || len(got) != 1 || got[0] != want {
			t.Errorf("%d frames left, and the counts are %v, want %v", len(sent), got, want)
		}
	}
}
