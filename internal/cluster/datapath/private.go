// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"fmt"
	"net/netip"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"tandem/internal/host/route"
)

// This file wires the private cards. private.go in host/route says where their packets go.

// fromPrivateTap is fromTap for a private card. What another guest could send through an uplink goes back to the replica, for its NAT.
func (p plan) fromPrivateTap(g guest) asm.Instructions {
	b := begin(actionDrop)
	b.refusedTo = g.tap
	b.ifFamily(ipv4, func() {
		b.ifIn(source, only(g.ip), func() {
			b.ifIn(destination, only(p.self), func() { b.finish(actionAccept) })
			b.ifIn(destination, route.Servers, func() { b.redirect(p.endpoint) })
			p.stay(b, ipv4, false)
			p.cross(b, ipv4, g)
			for _, e := range p.exits(g.ip) {
				b.ifIn(destination, e.to, func() {
					if e.device != 0 {
						b.redirect(g.tap)
					}
					b.refuse()
				})
			}
			b.refuse()
		})
	})
	return b.end()
}

// acceptPrivate takes what a private guest on another server has sent to this one.
func (p plan) acceptPrivate(b *builder, f family) {
	if private, _ := p.addresses(); f == ipv4 && len(private) > 0 {
		b.ifIn(destination, only(p.self), func() { b.ifAmong(source, private, func() { b.finish(actionAccept) }) })
	}
}

// dropPrivate drops a packet from the network for a private guest, which a server that forwards packets would deliver. It also drops one that
// claims to be from a private guest, because the other guests may trust that address.
func (p plan) dropPrivate(b *builder, f family) {
	if private, public := p.addresses(); f == ipv4 && len(private) > 0 {
		drop := func() { b.finish(actionDrop) }
		b.ifAmong(destination, private, drop)
		if len(public) > 0 {
			b.ifAmong(destination, public, func() { b.ifAmong(source, private, drop) })
		}
	}
}

// addresses returns the guests' IPv4 addresses.
func (p plan) addresses() (private, public []netip.Prefix) {
	for _, g := range p.guestsOf(ipv4) {
		if g.Private {
			private = append(private, g.net)
		} else {
			public = append(public, g.net)
		}
	}
	return private, public
}

// privateRoutes let the server reach a private guest: by its tap while that has a carrier, and otherwise through the tunnel.
func (p plan) privateRoutes(g guest) (list []entry) {
	for i, d := range []route.Device{g.tap, p.endpoint} {
		if d.Up {
			list = append(list, entry{place{g.net, d.Index, unix.RT_TABLE_MAIN, 1 + i}, p.self})
		}
	}
	return list
}

// vetPrivate refuses a private card whose address would hide a machine in one of this server's subnets.
func vetPrivate(network route.Network, c route.Config) (o Opinion) {
	wanted, what := route.Pool, "the addresses for private cards, "+route.Pool.String()+", overlap"
	if len(c.Addresses) > 0 {
		wanted, what = only(c.Addresses[0]), c.Addresses[0].String()+" is in"
	}
	for _, d := range network.Devices {
		for _, subnet := range d.Subnets {
			if subnet.Overlaps(wanted) {
				o.Refusal = fmt.Sprintf("%s the subnet %v of %s: give an address that none of your networks has, as in route:private,192.168.237.2", what, subnet.Masked(), d.Name)
			}
		}
	}
	return o
}
