// SPDX-License-Identifier: Apache-2.0

package route

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"tandem/internal/core/drops"
	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
)

const (
	// maxReplies limits the replies that are queued for a guest which keeps asking but receives nothing.
	maxReplies = 64
	maxProbes  = 16
)

// metadata are the addresses of the clouds' metadata services, which give a machine its credentials. Link-local ones are not
// listed, because the gateway never forwards to those.
var metadata = []netip.Addr{netip.MustParseAddr("fd00:ec2::254"), netip.MustParseAddr("fd20:ce::254"), netip.MustParseAddr("100.100.100.200"),
	netip.MustParseAddr("168.63.129.16"), netip.MustParseAddr("fd00:c1::a9fe:a9fe"), netip.MustParseAddr("fd00:a9fe:a9fe::1"), netip.MustParseAddr("fd00:42::42")}

// isForMetadata reports whether a packet goes to a metadata service, and is not a DNS query.
func isForMetadata(p Packet) bool {
	d, isUDP := p.datagram()
	return slices.Contains(metadata, p.To) && (!isUDP || d.to.Port() != dnsPort)
}

// gateway translates between a guest's Ethernet and its server's tap. It touches no device. One goroutine calls its methods.
type gateway struct {
	*layout
	guest     vswitch.MAC       // the card's address
	reminded  int               // how many turns of reminders it has had
	send      func(event.Frame) // to the tap
	outlet    func(event.Frame)
	directory atomic.Pointer[Directory] // never nil
	replies   [][]byte                  // for the guest
	arena     event.Arena
	dropped   *drops.Counter
}

// address is what the gateway knows of one of the guest's addresses.
type address struct {
	ip     netip.Addr
	exit   Mark       // the way back to where the last packet came from
	probes []datagram // that wait for the guest's answer

	routers           routers
	uplink            atomic.Pointer[vswitch.MAC]    // of the server on the address's LAN; nil if it has none
	direct, forwarded atomic.Int64                   // when a packet last came that way, as a time since started; 0 for never
	asked             atomic.Bool                    // the LAN has asked for it, by ARP or neighbour discovery
	confirmed         atomic.Pointer[[]confirmation] // the newest last; a list is never changed
}

func newAddress(ip netip.Addr) *address {
	return &address{ip: ip, exit: Mark{Way: Everywhere}, routers: routers{asked: map[netip.Addr]time.Time{}}}
}

// confirmation says that a machine has got the answer to its probe.
type confirmation struct {
	by netip.Addr
	at time.Time
}

func (a *address) confirmations() []confirmation {
	return *cmp.Or(a.confirmed.Load(), new([]confirmation))
}

func (a *address) confirm(by netip.Addr) {
	others := slices.DeleteFunc(slices.Clone(a.confirmations()), func(c confirmation) bool { return c.by == by })
	a.confirmed.Store(new(append(others[max(0, len(others)+1-maxProbes):], confirmation{by, time.Now()})))
}

// started is the zero of the monotonic times in an address.
var started = time.Now().Add(-time.Second)

func newGateway(cfg Config, guest vswitch.MAC, send func(event.Frame)) *gateway {
	g := &gateway{layout: new(layout).changed(cfg), guest: guest, send: send, dropped: new(drops.Counter)}
	g.directory.Store(new(Directory))
	return g
}

// toGuest turns a frame from the tap into one for the guest, or reports that there is none. It may change the frame's data.
func (g *gateway) toGuest(f event.Frame) (event.Frame, bool) {
	if a, ok := parseARP(f.Data); ok {
		if own := g.address(a.Target.IP); own != nil && a.Op == vswitch.ARPReply {
			own.routers.noteAnswer(a.Sender.IP)
		}
		copy(f.Data, g.guest[:])
		isQuery := a.Op == vswitch.ARPRequest && !g.Owns(a.Sender.IP) // the next primary's announcement must not look like an address conflict
		return f, isQuery && g.noteAsked(a.Target.IP)
	}
	p, ok := ParsePacket(f.Data)
	if !ok {
		return f, false
	}
	if kind, target := p.discovery(); kind != 0 {
		if own := g.address(p.To); own != nil && kind == neighbourAdvertisement {
			own.routers.noteAnswer(target)
		}
		if kind != neighbourSolicitation || !g.noteAsked(target) {
			return f, false
		}
		g.readdress(f, p.To.IsMulticast())
		return f, true
	}
	if vswitch.MAC(f.Data[6:]) == (Mark{Way: Refused}).MAC() {
		g.dropped.Count(drops.ClosedNetwork, p.summary())
		return f, false
	}
	a := g.owner(p.To)
	if a == nil {
		g.translate(p, f)
		return f, false
	}
	a.arrive(vswitch.MAC(f.Data[6:]))
	if refusesReply(p) {
		return f, false
	}
	if d, ok := p.datagram(); ok && p.To == a.ip && isProbe(d) {
		return g.probeToQuery(a, d)
	}
	g.readdress(f, false)
	return f, true
}

// noteAsked notes that the LAN has asked for an address, and reports whether that address is the guest's.
func (g *gateway) noteAsked(ip netip.Addr) bool {
	a := g.address(ip)
	if a != nil {
		a.asked.Store(true)
	}
	return a != nil
}

// readdress makes a frame come from the gateway, and go to the guest unless it is for a multicast group.
func (g *gateway) readdress(f event.Frame, group bool) {
	if !group {
		copy(f.Data, g.guest[:])
	}
	copy(f.Data[6:], GatewayMAC[:])
}

// arrive notes the path by which a packet has come. A network that checks source addresses accepts the answer only on that path.
func (a *address) arrive(from vswitch.MAC) {
	switch mark, marked := MarkOf(from); {
	case !marked:
		a.exit = Mark{}
		a.direct.Store(int64(time.Since(started)))
	case mark.Way == Forwarded:
		a.exit = Mark{Through, mark.Server}
		a.forwarded.Store(int64(time.Since(started)))
	}
}

// fromGuest handles a frame that the guest has sent, and that the Output Rule has released. It does not change its data.
func (g *gateway) fromGuest(f event.Frame) {
	if !vswitch.Check(f) {
		return
	}
	if _, isIP := ParsePacket(f.Data); isIP {
		settle(f, g.handlePacket)
	} else {
		g.handleARP(f.Data)
	}
}

func (g *gateway) handlePacket(f event.Frame) {
	p, _ := ParsePacket(f.Data)
	if kind, target := p.discovery(); kind != 0 {
		g.handleDiscovery(kind, target, station{vswitch.MAC(f.Data), p.To}, p.From)
		return
	}
	if d, ok := p.datagram(); ok && (g.handleDHCP(d) || g.answerName(d)) {
		return
	}
	switch a := g.owner(p.From); {
	case p.To.IsMulticast(): // every guest sends some, such as reports of its groups
	case a == nil:
		g.dropped.Count(drops.ForeignSource, p.summary())
	case slices.Contains(ownResolvers, p.To):
		g.outlet(f)
	case isForMetadata(p):
		g.dropped.Count(drops.Metadata, p.summary())
	case !g.mayReach(p.To):
		g.dropped.Count(drops.Unroutable, p.summary())
	case sizeOnWire(f) > g.MTU:
		g.dropped.Count(drops.TooBig, p.summary())
		g.reply(g.tooBig(p, f.Data))
	default:
		g.forward(a, f)
	}
}

func (g *gateway) forward(a *address, f event.Frame) {
	data, exit := g.arena.Take(len(f.Data)), a.exit.MAC()
	copy(data, f.Data)
	copy(data, GatewayMAC[:])
	copy(data[6:], exit[:])
	if hops := &data[etherLen+7]; a.ip.Is6() && *hops == onLinkHops { // otherwise the guest could take part in the LAN's neighbour discovery
		*hops--
	}
	g.send(event.Frame{Offload: f.Offload, Data: data})
}

// handleARP also takes the RARP frame with which a replica announces that it has gone live.
func (g *gateway) handleARP(frame []byte) {
	switch a, ok := parseARP(frame); {
	case !ok:
	case a.Op == vswitch.RARPRequest:
		for _, a := range g.addresses {
			g.sendToLAN(a, station.announce)
		}
	case a.Op == vswitch.ARPReply:
		g.answered(a.Sender.IP, station{vswitch.MAC(frame), a.Target.IP})
	case a.SeeksNeighbour() && !g.Has(a.Target.IP), g.seeksOwnedGateway(a):
		g.reply(a.Reply(GatewayMAC)) // proxy ARP for any address, so a guest may believe that it is on a LAN
	}
}

// seeksOwnedGateway reports whether the guest asks for a gateway whose address the card has too. Linux asks from the source address of
// the packet that waits, so its request may look like an announcement.
func (g *gateway) seeksOwnedGateway(a vswitch.ARP) bool {
	first, has := g.own(true)
	return has && a.Op == vswitch.ARPRequest && a.Target.IP == gateway4(first) && g.Owns(a.Target.IP) && !a.Sender.IP.IsUnspecified()
}

func (g *gateway) handleDiscovery(kind byte, target netip.Addr, to station, from netip.Addr) {
	switch {
	case kind == routerSolicitation, from.IsUnspecified() && g.Has(target): // a guest that gets its address by hand may never ask for a router
		g.advertise()
	case kind == neighbourAdvertisement:
		g.answered(target, to)
	case !from.IsUnspecified() && !g.Owns(target):
		g.reply(station{GatewayMAC, target}.answer(station{g.guest, from}, flagRouter))
	}
}

// answered passes the guest's answer for one of its addresses on to whoever has asked.
func (g *gateway) answered(ip netip.Addr, asker station) {
	a := g.address(ip)
	if a == nil {
		return
	}
	mark, marked := MarkOf(asker.mac)
	switch {
	case marked && mark.Way == probing:
		g.answerProbes(a)
		return
	case marked && mark.Way == reminding:
		g.remind(a)
		return
	case marked: // the question did not say which MAC address it came from
		asker.mac = vswitch.Broadcast
		if ip.Is6() {
			asker.mac = allNodesMAC
		}
	}
	g.sendToLAN(a, func(s station) []byte { return s.answer(asker, 0) })
}

// sendToLAN sends a frame to the LAN that gives the server's MAC address for one of the guest's addresses.
func (g *gateway) sendToLAN(a *address, frame func(station) []byte) {
	if mac := a.uplink.Load(); mac != nil {
		g.send(event.Frame{Data: frame(station{*mac, a.ip})})
	}
}

func (g *gateway) reply(frame []byte) {
	if len(g.replies) < maxReplies {
		g.replies = append(g.replies, frame)
	}
}

// probeToQuery turns a probe into an ARP request or neighbour solicitation for the guest's address. A firewall in the guest would
// drop the probe itself.
func (g *gateway) probeToQuery(a *address, probe datagram) (event.Frame, bool) {
	kind := probeKind(probe.data[len(probeMagic)])
	if kind == probeConfirmation {
		a.confirm(probe.from.Addr())
	}
	if kind != probeRequest {
		return event.Frame{}, false
	}
	probe.data = bytes.Clone(probe.data)
	a.probes = append(a.probes[max(0, len(a.probes)+1-maxProbes):], probe)
	return event.Frame{Data: g.query(a, probing)}, true
}

// query builds the gateway's own question for one of the guest's addresses. Each purpose has its own sender, because the guest
// remembers one MAC address for each.
func (g *gateway) query(a *address, purpose Way) []byte {
	last := byte(2 + purpose - probing)
	asker := station{Mark{Way: purpose}.MAC(), netip.AddrFrom4([4]byte{169, 254, 0, last})}
	if a.ip.Is6() {
		asker.ip = netip.AddrFrom16([16]byte{0xfe, 0x80, 15: last})
	}
	return asker.ask(station{g.guest, a.ip})
}

func (g *gateway) answerProbes(a *address) {
	for _, probe := range a.probes {
		probe.data[len(probeMagic)] = byte(probeReply)
		g.send(event.Frame{Data: datagram{probe.to, probe.from, probe.data}.frame(GatewayMAC, a.exit.MAC())})
	}
	a.probes = nil
}
