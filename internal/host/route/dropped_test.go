// SPDX-License-Identifier: Apache-2.0

package route

import (
	"net/netip"
	"testing"

	"tandem/internal/core/drops"
	"tandem/internal/machine/event"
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
		b.says(udp(guest4, client4, 80, nil).Frame(GatewayMAC, guestMAC))
		sent, _ := b.says(d.Frame(GatewayMAC, guestMAC))
		want := drops.Total{Reason: reason, Packets: 1, Last: drops.Packet{Protocol: 17, From: d.From, To: d.To}}
		if got := b.dropped.Totals(); len(sent) > 0 || len(got) != 1 || got[0] != want {
			t.Errorf("%d frames left, and the counts are %v, want %v", len(sent), got, want)
		}
	}
}

// The NAT has its server's address, so it stays away from the machines that trust that address.
func TestNATAvoidsMachines(t *testing.T) {
	b, translated, server := newBench(), 0, ip("192.0.2.2")
	b.Private, b.outlet = true, func(event.Frame) { translated++ }
	b.directory.Store(&Directory{Machines: []netip.Addr{server}})
	for _, to := range []netip.Addr{server, client4} {
		b.gets(udp(guest4, to, 7370, nil).Frame(GatewayMAC, guestMAC))
	}
	if got := b.dropped.Totals(); translated != 1 || len(got) != 1 || got[0].Reason != drops.Machine || got[0].Last.To.Addr() != server {
		t.Errorf("%d packets were translated, and the counts are %v", translated, got)
	}
}
