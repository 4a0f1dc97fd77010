// SPDX-License-Identifier: Apache-2.0

package tunnel

import (
	"io"
	"net/netip"
	"slices"

	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
	"tandem/internal/machine/packet"
)

// Table decides which servers get a frame. It does not need to know which copy is the primary: a packet goes to all servers with a copy,
// and only the primary's tap takes it. So it needs no quorum, and can't be wrong during a failover.
type Table struct {
	self     route.ServerID
	single   map[netip.Addr]Guest
	prefixes []Guest
	outdated bool // any server may have a copy by now
}

// NewTable returns the table of a server.
func NewTable(self string, guests []Guest) *Table {
	t := &Table{self: route.IDOf(self), single: map[netip.Addr]Guest{}}
	for _, g := range guests {
		if g.Range.IsSingleIP() {
			t.single[g.Range.Addr()] = g
		} else {
			t.prefixes = append(t.prefixes, g)
		}
	}
	return t
}

func (t *Table) owner(ip netip.Addr) (g Guest, known bool) {
	if g, known = t.single[ip]; known {
		return g, true
	}
	if at := slices.IndexFunc(t.prefixes, func(g Guest) bool { return g.Range.Contains(ip) }); at >= 0 {
		return t.prefixes[at], true
	}
	return g, false
}

// Links lead to the other servers.
type Links interface {
	// Send sends a copy of a frame to the chosen servers that are connected, and reports whether there was one.
	Send(frame []byte, chosen func(server string) bool) bool
}

// senderAt is where a frame has its source MAC address, which holds its mark.
const senderAt = tap.HeaderLen + 6

func packetIn(frame []byte) (packet.IP, bool) {
	return packet.InFrame(frame[min(len(frame), tap.HeaderLen):])
}

// Dispatch sends a frame from the Device to the servers that need it. An answer that was to leave through a server which is not
// connected goes back to the device, and leaves here.
func (t *Table) Dispatch(frame []byte, links Links, device io.Writer) {
	p, ok := packetIn(frame)
	if !ok {
		return
	}
	to, forGuest := t.owner(p.To)
	from, _ := t.owner(p.From)
	send := func(m route.Mark, chosen func(server string) bool) bool {
		mac := m.MAC()
		copy(frame[tap.HeaderLen:], route.GatewayMAC[:])
		copy(frame[senderAt:], mac[:])
		return links.Send(frame, chosen)
	}
	hasCopy := func(server string) bool { return forGuest && t.outdated || slices.Contains(to.Copies, server) }
	switch mark, marked := route.MarkOf(vswitch.MAC(frame[senderAt:])); {
	case !marked || mark.Way == route.Returned:
		send(route.Mark{Way: route.Forwarded, Server: t.self}, hasCopy)
	case forGuest:
		send(route.Mark{Way: route.Passed}, hasCopy) // or it is lost, because it must not leave unencrypted
	case from.Private:
		send(route.Mark{}, func(server string) bool { return route.IDOf(server).Address() == p.To })
	case mark.Way == route.Everywhere && from.Filtered:
		send(route.Mark{}, func(string) bool { return true })
	case mark.Way == route.Through:
		if !send(route.Mark{}, func(server string) bool { return route.IDOf(server) == mark.Server }) {
			_, _ = device.Write(frame) // it may be lost like any packet
		}
	}
}

// Deliver writes a frame from another server to the Device, if it is for a routed guest or from one.
func (t *Table) Deliver(frame []byte, device io.Writer) {
	p, ok := packetIn(frame)
	if !ok {
		return
	}
	ip := p.From
	if mark, _ := route.MarkOf(vswitch.MAC(frame[senderAt:])); mark.Way == route.Forwarded || mark.Way == route.Passed {
		ip = p.To
	}
	if _, known := t.owner(ip); known {
		_, _ = device.Write(frame) // it may be lost like any packet
	}
}
