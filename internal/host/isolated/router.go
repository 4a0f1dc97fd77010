// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"net/netip"
	"slices"

	"tandem/internal/core/firewall"
	"tandem/internal/core/vswitch"
	"tandem/internal/host/nic"
	"tandem/internal/machine/packet"
)

// router stands in for all that lay between the VMs' networks. A guest remembers the MAC addresses of its real routers, so it takes
// every frame that is for no copy.
type router struct {
	routed    []*port
	places    map[netip.Addr]place  // of the guests on bridges and switches
	links     []link                // in which those have been heard
	sought    map[netip.Addr]bool   // a guest has asked who has the address
	waiting   map[netip.Addr][]byte // the last packet for an address that has no place yet
	unreached map[netip.Addr]bool
	natted    map[[2]netip.Addr]bool // a private guest has sent to an address that it would reach through NAT
}

// link is a port and a VLAN, with the tag that the segment sees.
type link struct {
	*port
	tag uint16
}

type place struct {
	link
	mac vswitch.MAC
}

// maxAddresses bounds each table, whatever the guests send.
const maxAddresses = 1024

var routerMAC = vswitch.MAC{0x02, 't', 'n', 'd', 'r', 0x01}

func newRouter() router {
	return router{places: map[netip.Addr]place{}, sought: map[netip.Addr]bool{}, waiting: map[netip.Addr][]byte{}, unreached: map[netip.Addr]bool{},
		natted: map[[2]netip.Addr]bool{}}
}

func remember[K comparable, V any](table map[K]V, key K, v V) {
	if _, known := table[key]; known || len(table) < maxAddresses {
		table[key] = v
	}
}

// packetIn returns the IP packet of a frame that may have tags.
func packetIn(frame []byte) (packet.IP, bool) {
	at, kind := packet.SkipTags(frame)
	p, ok := packet.ParseIP(frame[at:])
	return p, ok && kind == packet.TypeOf(p.From)
}

// senderOf returns the address of a frame's sender. Only ARP and neighbour discovery are certain, because a router sends from any address.
func senderOf(frame []byte) (ip netip.Addr, certain bool) {
	if v4, ok := vswitch.SourceIPv4(frame); ok {
		return netip.AddrFrom4(v4), vswitch.IsARP(frame)
	}
	p, ok := packetIn(frame)
	if !ok || p.From.IsUnspecified() {
		return ip, false
	}
	if kind, target := vswitch.Discovery(p); kind == vswitch.NeighbourAdvertisement {
		return target, true
	}
	return p.From, false
}

// learn notes where the sender of a frame is.
func (r *router) learn(from *port, frame []byte) {
	at := place{link{from, vswitch.VLAN(frame)}, vswitch.MAC(frame[6:])}
	if len(r.links) < maxAddresses && !slices.Contains(r.links, at.link) {
		r.links = append(r.links, at.link)
	}
	ip, certain := senderOf(frame)
	if _, known := r.places[ip]; !ip.IsValid() || known && !certain {
		return
	}
	remember(r.places, ip, at)
	if p, waits := r.waiting[ip]; waits {
		at.send(ip, p)
	}
	delete(r.waiting, ip)
	delete(r.unreached, ip)
}

func (at place) send(to netip.Addr, p []byte) {
	kind := packet.TypeOf(to)
	at.deliver(vswitch.OnVLAN(slices.Concat(at.mac[:], routerMAC[:], []byte{byte(kind >> 8), byte(kind)}, p), at.tag).Data)
}

func (r *router) routedTo(ip netip.Addr) *port {
	for _, p := range r.routed {
		if cfg, _ := p.Route(); cfg.Owns(ip) {
			return p
		}
	}
	return nil
}

// route gives a packet to the copy that has its address. If none is known to, the guests are asked.
func (r *router) route(from *port, frame []byte) {
	p, ok := packetIn(frame)
	if !ok {
		return
	}
	if from.Kind() == nic.KindPrivate && r.routedTo(p.To) == nil {
		remember(r.natted, [2]netip.Addr{p.From, p.To}, true)
	}
	at, known := r.places[p.To]
	switch to := r.routedTo(p.To); {
	case to != nil && to.Kind() == nic.KindPrivate && from.segment != nil && !r.natted[[2]netip.Addr{p.To, p.From}]: // only answers pass a NAT
	case to != nil:
		place{link: link{port: to}}.send(p.To, p.Bytes) // its gateway writes the addresses
	case known && (at.segment == from.segment || p.To.IsGlobalUnicast()):
		at.send(p.To, p.Bytes)
	case !known:
		if firewall.IsRequest(frame) && !isForTime(p) {
			remember(r.unreached, p.To, true)
		}
		remember(r.waiting, p.To, p.Bytes)
		r.seek(p.To)
	}
}

// isForTime reports a packet of NTP, which every guest sends and no service waits for.
func isForTime(p packet.IP) bool {
	const ntpPort = 123
	d, isUDP := p.Datagram()
	return isUDP && d.To.Port() == ntpPort
}

func (r *router) seek(ip netip.Addr) {
	asker := vswitch.Station{MAC: routerMAC, IP: netip.IPv4Unspecified()}
	if ip.Is6() {
		asker.IP = netip.MustParseAddr("fe80::74:6e64:7201")
	}
	for _, l := range r.links {
		l.deliver(vswitch.OnVLAN(asker.AskAll(ip), l.tag).Data)
	}
}

// answer claims an address that a guest seeks, such as its router's, unless a guest on a bridge or a switch has that. Where one
// might, it leaves the first question to those.
func (r *router) answer(from *port, frame []byte) {
	var target netip.Addr
	var reply []byte
	if q, ok := vswitch.ParseARP(frame); ok && q.SeeksNeighbour() {
		target, reply = q.Target.IP, q.Reply(routerMAC)
	} else if p, ok := packetIn(frame); ok && !p.From.IsUnspecified() {
		if kind, sought := vswitch.Discovery(p); kind == vswitch.NeighbourSolicitation {
			target, reply = sought, vswitch.Station{MAC: routerMAC, IP: sought}.Answer(vswitch.Station{MAC: vswitch.MAC(frame[6:]), IP: p.From}, vswitch.FlagRouter)
		}
	}
	if _, taken := r.places[target]; reply == nil || taken {
		return
	}
	if r.sought[target] || len(from.segment.ports) == 1 || r.routedTo(target) != nil {
		from.deliver(vswitch.OnVLAN(reply, vswitch.VLAN(frame)).Data)
	}
	remember(r.sought, target, true)
}
