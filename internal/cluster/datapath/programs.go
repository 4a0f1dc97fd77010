// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
)

// filter is the program for the ingress of one device.
type filter struct {
	device  route.Device
	own     bool // the device is a tap or the tunnel endpoint
	program asm.Instructions
	name    string // changes with the program
}

func newFilter(d route.Device, own bool, program asm.Instructions) filter {
	var code bytes.Buffer
	_ = slices.Clone(program).Marshal(&code, binary.LittleEndian) // loading it reports the error
	sum := sha256.Sum256(code.Bytes())
	return filter{d, own, program, fmt.Sprintf("%s%x", filterPrefix, sum[:8])}
}

// filters lists the taps first, so that no packet reaches a guest whose answer could not leave.
func (p plan) filters() (list []filter) {
	for _, g := range p.guests {
		opening := !g.tap.Up && !g.Running // if the daemon brought it up now, it would have a carrier and swallow packets
		if g.tap.Index != 0 && !opening && !slices.ContainsFunc(list, func(f filter) bool { return f.device.Index == g.tap.Index }) {
			list = append(list, newFilter(g.tap, true, p.fromTap(g.tap)))
		}
	}
	if p.endpoint.Index != 0 && len(p.guests) > 0 {
		list = append(list, newFilter(p.endpoint, true, p.fromTunnel()))
	}
	for _, d := range p.uplinks {
		list = append(list, newFilter(d, false, p.fromUplink(d)))
	}
	return list
}

// family is an IP version.
type family struct {
	is4       bool
	etherType uint16
	from, to  int // where the addresses are in a frame
	size      int // of an address
}

var (
	ipv4     = family{true, unix.ETH_P_IP, 26, 30, 4}
	ipv6     = family{false, unix.ETH_P_IPV6, 22, 38, 16}
	arp      = family{true, unix.ETH_P_ARP, 28, 38, 4}
	families = []family{ipv4, ipv6}
)

func (p plan) guestsOf(f family) []guest {
	return slices.DeleteFunc(slices.Clone(p.guests), func(g guest) bool { return g.ip.Is4() != f.is4 })
}

// publicOf lists the guests that have an uplink's traffic.
func (p plan) publicOf(f family) []guest {
	return slices.DeleteFunc(p.guestsOf(f), func(g guest) bool { return g.Private })
}

func only(ip netip.Addr) netip.Prefix { return netip.PrefixFrom(ip, ip.BitLen()) }

// fromUplink takes the guests' packets out of what arrives from the network. The primary gets them if it is here, and the tunnel
// otherwise. ARP requests and neighbour solicitations for a guest are only copied, because the server needs them too.
func (p plan) fromUplink(d route.Device) asm.Instructions {
	b := begin(actionContinue)
	b.unlessForeign(func() {
		for _, f := range []family{ipv4, ipv6, arp} {
			b.ifFamily(f, func() {
				p.dropPrivate(b, f)
				p.dropForged(b, f)
				for _, g := range p.publicOf(f) {
					if f != arp {
						b.ifIn(destination, g.net, func() {
							b.untag()
							b.tryDevice(g.tap)
							b.redirect(p.endpoint)
						})
					}
					if f != ipv4 && g.lan.Index == d.Index {
						asked := g.ip
						if f == ipv6 {
							asked = vswitch.SolicitedNode(g.ip)
						}
						b.ifIn(destination, only(asked), func() {
							b.untag()
							b.copyTo(g.tap)
						})
					}
				}
			})
		}
	})
	return b.end()
}

// dropForged drops a packet from the network that claims to go from one guest to another, whose firewall may admit the first by its name.
// Only guests on a LAN send each other packets through an uplink.
func (p plan) dropForged(b *builder, f family) {
	all := p.publicOf(f)
	if remote := slices.DeleteFunc(slices.Clone(all), func(g guest) bool { return g.onLink && !g.HasAgent }); f != arp && len(remote) > 0 {
		b.ifAmong(source, rangesOf(remote), func() { b.ifAmong(destination, rangesOf(all), func() { b.finish(actionDrop) }) })
	}
}

// fromTap sends what a replica has written. A replica is not trusted, so this checks the source address again.
func (p plan) fromTap(tap route.Device) asm.Instructions {
	b := begin(actionDrop)
	b.refusedTo = tap
	for _, f := range []family{ipv4, ipv6, arp} {
		guests := slices.DeleteFunc(p.guestsOf(f), func(g guest) bool { return g.tap.Index != tap.Index })
		if len(guests) == 0 {
			continue
		}
		if guests[0].Private {
			return p.fromPrivateTap(guests[0])
		}
		b.ifFamily(f, func() {
			for _, alike := range p.byWayOut(guests) {
				b.ifAmong(source, rangesOf(alike), func() { p.send(b, f, alike[0]) })
			}
			if f != arp {
				b.ifWay(route.Returned, func() { b.ifAmong(destination, rangesOf(guests), func() { b.redirect(p.endpoint) }) })
			}
		})
	}
	return b.end()
}

// send decides where a packet from a guest's tap goes.
func (p plan) send(b *builder, f family, g guest) {
	if f != ipv4 { // the gateway speaks to the LAN for the guest
		b.ifFrom(g.lan.MAC[:], func() { b.ifDiscovery(f, func() { b.redirect(g.lan) }) })
	}
	if f != arp {
		p.stay(b, f, false)
		p.cross(b, f, g)
		b.ifWay(route.Through, func() { b.tryDevice(p.endpoint) })
		b.ifWay(route.Everywhere, func() { b.copyTo(p.endpoint) })
		b.leave(p.exits(g.ip))
	}
}

// byWayOut groups the addresses whose packets take the same ways, so that those share their code.
func (p plan) byWayOut(guests []guest) (groups [][]guest) {
	var routes [][]exit // of each group
	for _, g := range guests {
		exits, at := p.exits(g.ip), 0
		for at < len(groups) && (groups[at][0].lan.Index != g.lan.Index || groups[at][0].shared != g.shared || !slices.Equal(routes[at], exits)) {
			at++
		}
		if at == len(groups) {
			groups, routes = append(groups, nil), append(routes, exits)
		}
		groups[at] = append(groups[at], g)
	}
	return groups
}

func rangesOf(guests []guest) (list []netip.Prefix) {
	for _, g := range guests {
		list = append(list, g.net)
	}
	return list
}

// fromTunnel delivers what has come from another server: packets for a primary here, and packets of a guest
// elsewhere that must leave here.
func (p plan) fromTunnel() asm.Instructions {
	b := begin(actionDrop)
	for _, f := range families {
		b.ifFamily(f, func() {
			for _, way := range []route.Way{route.Forwarded, route.Passed} {
				b.ifWay(way, func() {
					p.deliver(b, f)
					b.finish(actionDrop)
				})
			}
			p.acceptPrivate(b, f)
			p.stay(b, f, true)
			p.leaveBySource(b, f)
		})
	}
	return b.end()
}

// deliver gives a packet to its guest, if the guest's primary is on this server.
func (p plan) deliver(b *builder, f family) {
	for _, g := range p.guestsOf(f) {
		if g.tap.Index != 0 {
			b.ifIn(destination, g.net, func() { b.tryDevice(g.tap) })
		}
	}
}

// stay takes those of a guest's packets that are for this server, or for a guest on it. The server's addresses on its other networks
// are as closed to a guest as those networks are.
func (p plan) stay(b *builder, f family, fromTunnel bool) {
	for _, ip := range p.own(p.public(f.is4), f.is4) {
		b.ifIn(destination, only(ip), func() {
			if guests := p.publicOf(f); fromTunnel && len(guests) > 0 { // the reverse path filter expects the guest on an uplink
				b.receiveOn(guests[0].lan)
			}
			b.finish(actionAccept)
		})
	}
	for _, ip := range p.own(p.network.Devices, f.is4) {
		b.ifIn(destination, only(ip), b.refuse)
	}
	p.deliver(b, f)
}

// cross passes a guest's packet to the tunnel, if it is for a guest on another server. While there is no tunnel, it
// is dropped: by an uplink it would leave unencrypted, and a router might answer it with an error.
func (p plan) cross(b *builder, f family, from guest) {
	for _, g := range p.guestsOf(f) {
		if !from.sharesLAN(g) {
			b.ifIn(destination, g.net, func() { b.redirect(p.endpoint) })
		}
	}
}

// leaveBySource sends the packet of any guest by that guest's routes.
func (p plan) leaveBySource(b *builder, f family) {
	for _, alike := range p.byWayOut(p.publicOf(f)) {
		b.ifAmong(source, rangesOf(alike), func() { b.leave(p.exits(alike[0].ip)) })
	}
}

// leave sends a guest's packet through an uplink, or drops it.
func (b *builder) leave(exits []exit) {
	for _, e := range exits {
		b.ifIn(destination, e.to, func() {
			if e.device != 0 {
				b.toNextHop(e.device, e.router)
			}
			b.refuse()
		})
	}
	b.refuse()
}
