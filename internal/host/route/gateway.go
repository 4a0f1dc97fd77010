// SPDX-License-Identifier: Apache-2.0

package route

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"tandem/internal/core/drops"
	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

const (
	// maxReplies limits the replies that are queued for a guest which keeps asking but receives nothing.
	maxReplies = 64
	maxProbes  = 16
)

var be = binary.BigEndian

// metadata are the addresses of the clouds' metadata services, which give a machine its credentials. Link-local ones are not
// listed, because the gateway never forwards to those.
var metadata = []netip.Addr{netip.MustParseAddr("fd00:ec2::254"), netip.MustParseAddr("fd20:ce::254"), netip.MustParseAddr("100.100.100.200"),
	netip.MustParseAddr("168.63.129.16"), netip.MustParseAddr("fd00:c1::a9fe:a9fe"), netip.MustParseAddr("fd00:a9fe:a9fe::1"), netip.MustParseAddr("fd00:42::42")}

// isForMetadata reports whether a packet goes to a metadata service, and is not a DNS query.
func isForMetadata(p packet.IP) bool {
	d, isUDP := p.Datagram()
	return slices.Contains(metadata, p.To) && (!isUDP || d.To.Port() != dnsPort)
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
	exit   Mark              // the way back to where the last packet came from
	probes []packet.Datagram // that wait for the guest's answer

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
	p, ok := packet.InFrame(f.Data)
	if !ok {
		return f, false
	}
	if kind, target := vswitch.Discovery(p); kind != 0 {
		if own := g.address(p.To); own != nil && kind == vswitch.NeighbourAdvertisement {
			own.routers.noteAnswer(target)
		}
		if kind != vswitch.NeighbourSolicitation || !g.noteAsked(target) {
			return f, false
		}
		g.readdress(f, p.To.IsMulticast())
		return f, true
	}
	if vswitch.MAC(f.Data[6:]) == (Mark{Way: Refused}).MAC() {
		g.drop(drops.ClosedNetwork, p)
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
	if d, ok := p.Datagram(); ok && p.To == a.ip && isProbe(d) {
		return g.probeToQuery(a, d)
	}
	g.readdress(f, false)
	return f, true
}

// parseARP reads a packet of ARP or RARP. A routed card has no VLANs.
func parseARP(frame []byte) (vswitch.ARP, bool) {
	a, ok := vswitch.ParseARP(frame)
	return a, ok && packet.Type(frame) != packet.TypeVLAN
}

// drop counts a packet of the guest that goes nowhere.
func (g *gateway) drop(reason drops.Reason, p packet.IP) {
	var from, to uint16
	if b := p.Payload(); (p.Protocol == packet.TCP || p.Protocol == packet.UDP) && len(b) >= 4 {
		from, to = packet.Ports(b)
	}
	g.dropped.Count(reason, drops.Packet{Protocol: p.Protocol, From: netip.AddrPortFrom(p.From, from), To: netip.AddrPortFrom(p.To, to)})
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
	if p, isIP := packet.InFrame(f.Data); isIP {
		settle(p, f, g.handlePacket)
	} else {
		g.handleARP(f.Data)
	}
}

func (g *gateway) handlePacket(f event.Frame) {
	p, _ := packet.InFrame(f.Data)
	if kind, target := vswitch.Discovery(p); kind != 0 {
		g.handleDiscovery(kind, target, vswitch.Station{MAC: vswitch.MAC(f.Data), IP: p.To}, p.From)
		return
	}
	if d, ok := p.Datagram(); ok && (g.handleDHCP(d) || g.answerName(d)) {
		return
	}
	switch a := g.owner(p.From); {
	case p.To.IsMulticast(): // every guest sends some, such as reports of its groups
	case a == nil:
		g.drop(drops.ForeignSource, p)
	case slices.Contains(ownResolvers, p.To):
		g.outlet(f)
	case isForMetadata(p):
		g.drop(drops.Metadata, p)
	case !g.mayReach(p.To):
		g.drop(drops.Unroutable, p)
	case sizeOnWire(f) > g.MTU:
		g.drop(drops.TooBig, p)
		g.reply(g.tooBig(p))
	default:
		g.forward(a, f)
	}
}

func (g *gateway) forward(a *address, f event.Frame) {
	data, exit := g.arena.Take(len(f.Data)), a.exit.MAC()
	copy(data, f.Data)
	copy(data, GatewayMAC[:])
	copy(data[6:], exit[:])
	if hops := &data[packet.EthernetLen+7]; a.ip.Is6() && *hops == packet.OnLinkHops { // otherwise the guest could take part in the LAN's neighbour discovery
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
			g.sendToLAN(a, vswitch.Station.Announce)
		}
	case a.Op == vswitch.ARPReply:
		g.answered(a.Sender.IP, vswitch.Station{MAC: vswitch.MAC(frame), IP: a.Target.IP})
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

func (g *gateway) handleDiscovery(kind byte, target netip.Addr, to vswitch.Station, from netip.Addr) {
	switch {
	case kind == vswitch.RouterSolicitation, from.IsUnspecified() && g.Has(target): // a guest that gets its address by hand may never ask for a router
		g.advertise()
	case kind == vswitch.NeighbourAdvertisement:
		g.answered(target, to)
	case !from.IsUnspecified() && !g.Owns(target):
		g.reply(vswitch.Station{MAC: GatewayMAC, IP: target}.Answer(vswitch.Station{MAC: g.guest, IP: from}, vswitch.FlagRouter))
	}
}

// answered passes the guest's answer for one of its addresses on to whoever has asked.
func (g *gateway) answered(ip netip.Addr, asker vswitch.Station) {
	a := g.address(ip)
	if a == nil {
		return
	}
	mark, marked := MarkOf(asker.MAC)
	switch {
	case marked && mark.Way == probing:
		g.answerProbes(a)
		return
	case marked && mark.Way == reminding:
		g.remind(a)
		return
	case marked: // the question did not say which MAC address it came from
		asker.MAC = vswitch.Broadcast
		if ip.Is6() {
			asker.MAC = vswitch.AllNodes.MAC
		}
	}
	g.sendToLAN(a, func(s vswitch.Station) []byte { return s.Answer(asker, 0) })
}

// sendToLAN sends a frame to the LAN that gives the server's MAC address for one of the guest's addresses.
func (g *gateway) sendToLAN(a *address, frame func(vswitch.Station) []byte) {
	if mac := a.uplink.Load(); mac != nil {
		g.send(event.Frame{Data: frame(vswitch.Station{MAC: *mac, IP: a.ip})})
	}
}

func (g *gateway) reply(frame []byte) {
	if len(g.replies) < maxReplies {
		g.replies = append(g.replies, frame)
	}
}

// probeToQuery turns a probe into an ARP request or neighbour solicitation for the guest's address. A firewall in the guest would
// drop the probe itself.
func (g *gateway) probeToQuery(a *address, probe packet.Datagram) (event.Frame, bool) {
	kind := probeKind(probe.Data[len(probeMagic)])
	if kind == probeConfirmation {
		a.confirm(probe.From.Addr())
	}
	if kind != probeRequest {
		return event.Frame{}, false
	}
	probe.Data = bytes.Clone(probe.Data)
	a.probes = append(a.probes[max(0, len(a.probes)+1-maxProbes):], probe)
	return event.Frame{Data: g.query(a, probing)}, true
}

// query builds the gateway's own question for one of the guest's addresses. Each purpose has its own sender, because the guest
// remembers one MAC address for each.
func (g *gateway) query(a *address, purpose Way) []byte {
	last := byte(2 + purpose - probing)
	asker := vswitch.Station{MAC: Mark{Way: purpose}.MAC(), IP: netip.AddrFrom4([4]byte{169, 254, 0, last})}
	if a.ip.Is6() {
		asker.IP = netip.AddrFrom16([16]byte{0xfe, 0x80, 15: last})
	}
	return asker.Ask(vswitch.Station{MAC: g.guest, IP: a.ip})
}

func (g *gateway) answerProbes(a *address) {
	for _, probe := range a.probes {
		probe.Data[len(probeMagic)] = byte(probeReply)
		g.send(event.Frame{Data: packet.Datagram{From: probe.To, To: probe.From, Data: probe.Data}.Frame(GatewayMAC, a.exit.MAC())})
	}
	a.probes = nil
}
