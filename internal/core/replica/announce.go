// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// Limits on what is remembered for each network card.
const (
	maxAddresses = 16  // IPv4 addresses
	maxStations  = 256 // pairs of a MAC address and a VLAN, with one more IPv4 address each
)

// announceGaps are the times between the announcements of a VM that went live:
// the first may be lost, and switches that were busy then are reached later.
var announceGaps = []ft.Time{50 * ft.Millisecond, 200 * ft.Millisecond, ft.Second, 4 * ft.Second}

// announceAgain is when it is tried again, if this copy may not speak for the VM.
const announceAgain = 20 * ft.Millisecond

// announcer tells the network where a VM's MAC addresses are now (paper §2.3): by RARP at
// once, and by gratuitous ARP for the IPv4 addresses that the guest has.
//
// Whoever announced another's address would take its packets (RFC 5227), and one that
// was seen in a frame need not be the guest's: it may have moved to another machine since, or
// belong to a container on a bridge in the guest, or have passed through. So the guest is asked
// first, and an address goes out with the MAC address that answered for it.
//
//	network  ◄── RARP ───────────  at once
//	             who has A? ─────►  guest
//	network  ◄── A is at M ──────  M answers: after the next gap
//
// Each card does this for itself, and in each VLAN that the guest has tagged frames for. A guest that
// bridges passes the questions on, so the machines behind it are announced too.
//
// The guest is also asked for its multicast groups. Its reports go out as any other frame, and tell
// switches that snoop IGMP and MLD where the groups are now. A station without an IP address can't be
// asked, and is announced in any case.
type announcer struct {
	known []sources // by slot
	left  []ft.Time // gaps before the announcements still to come
	next  ft.Time

	version uint64 // counts the stations and addresses that backups must hear of (stations.go)
}

// sources are the senders of the frames that left through one card.
type sources struct {
	addresses []address

	// A router's traffic replaces its addresses quickly, so each station keeps one of them here.
	stations []address
	index    map[station]int // into stations
	last     int             // the station of the latest frame
	oldest   int             // the station to replace next
}

// station is what an Ethernet switch learns from a frame.
type station struct {
	mac  vswitch.MAC
	vlan uint16 // that the guest tags its frames with, or 0
}

type address struct {
	station
	ip  [4]byte // zero if the station has sent no IPv4
	own bool    // ARP has told of it

	ip6 [16]byte // of an entry in sources.stations: its link-local address, or else any; zero if it has sent no IPv6
}

// learn looks at a frame that the guest sent.
func (a *announcer) learn(f event.FrameOut) {
	b := f.Frame.Data
	if len(b) < 12 {
		return
	}
	ip, ok := vswitch.SourceIPv4(b)
	n := address{station: station{vswitch.MAC(b[6:12]), vswitch.VLAN(b)}, ip: ip, own: ok && vswitch.IsARP(b)}
	if !ok {
		n.ip6, _ = vswitch.SourceIPv6(b)
	}
	a.note(f.Device, n)
}

// note remembers a station, and the address that it has used.
func (a *announcer) note(device event.DeviceID, n address) {
	for int(device) >= len(a.known) {
		a.known = append(a.known, sources{})
	}
	s := &a.known[device]
	known, news := s.station(n.station)
	if n.ip6 != [16]byte{} && (known.ip6 == [16]byte{} || isLinkLocal(n.ip6) && !isLinkLocal(known.ip6)) {
		known.ip6, news = n.ip6, true
	}
	if n.ip6 = [16]byte{}; n.ip != [4]byte{} {
		if n.own || !known.own {
			news = news || known.ip == [4]byte{}
			known.ip, known.own = n.ip, n.own
		}
		news = s.add(n) && n.own || news
	}
	if news {
		a.version++
	}
}

func isLinkLocal(ip [16]byte) bool { return ip[0] == 0xfe && ip[1]&0xc0 == 0x80 }

// station finds or adds the entry of a station.
func (s *sources) station(st station) (entry *address, added bool) {
	if s.last < len(s.stations) && s.stations[s.last].station == st {
		return &s.stations[s.last], false
	}
	i, ok := s.index[st]
	if !ok {
		if s.index == nil {
			s.index = map[station]int{}
		}
		if i = len(s.stations); i < maxStations {
			s.stations = append(s.stations, address{})
		} else {
			i, s.oldest = s.oldest, (s.oldest+1)%maxStations
			delete(s.index, s.stations[i].station)
		}
		s.stations[i], s.index[st] = address{station: st}, i
	}
	s.last = i
	return &s.stations[i], !ok
}

func (s *sources) add(n address) (added bool) {
	other := n
	other.own = !n.own
	if slices.Contains(s.addresses, n) || !n.own && slices.Contains(s.addresses, other) {
		return false
	}
	s.addresses = slices.DeleteFunc(s.addresses, func(k address) bool { return k == other })
	if len(s.addresses) == maxAddresses { // a router's guests must not crowd out its own
		i := max(0, slices.IndexFunc(s.addresses, func(k address) bool { return !k.own }))
		s.addresses = slices.Delete(s.addresses, i, i+1)
	}
	s.addresses = append(s.addresses, n)
	return true
}

// of returns what was seen of the card in a slot.
func (a *announcer) of(slot int) sources {
	if slot < 0 || slot >= len(a.known) {
		return sources{}
	}
	return a.known[slot]
}

// GuestAddress is the first IPv4 address that the guest itself was seen to use on its first card, and
// not one of its containers; false if it has sent nothing since this copy was made.
func (r *Replica) GuestAddress() (ip [4]byte, ok bool) {
	if len(r.announcer.known) == 0 {
		return ip, false
	}
	devices := r.m.Config().Devices
	slot := slices.IndexFunc(devices, func(d machine.Device) bool { return d.Kind == machine.NetDevice })
	for _, own := range []bool{true, false} {
		for _, k := range r.announcer.of(slot).addresses {
			linkLocal := k.ip[0] == 169 && k.ip[1] == 254 // of who has no other (RFC 3927)
			if k.own == own && !linkLocal && k.mac == devices[slot].MAC {
				return k.ip, true
			}
		}
	}
	return ip, false
}

// beginAnnouncing announces at once, and again after each gap.
func (r *primary) beginAnnouncing() {
	r.announcer.left, r.announcer.next = announceGaps, r.now
	r.inflow.horizon = r.now - floodSkew
	for slot, n := range r.devices.Networks {
		if n != nil {
			r.devices.Networks[slot] = r.announcer.ask(event.DeviceID(slot), sending{n, event.DeviceID(slot), &r.inflow})
		}
	}
	r.announce()
}

// announce sends what is due, unless another copy may be the VM by now: a primary that
// was stopped and wakes must not draw the VM's frames to itself.
func (r *primary) announce() {
	r.shareStations()
	a := &r.announcer
	if a.next == ft.Never || r.now < a.next {
		return
	}
	if !r.ft.MayEmit(r.now) {
		a.next = r.now + announceAgain
		return
	}
	for slot, n := range r.devices.Networks {
		if n == nil {
			continue
		}
		if d := r.m.Config().Devices[slot]; !d.Unplugged {
			a.of(slot).announceCard(n, d.MAC)
		}
		if q, ok := n.(*asking); ok {
			q.announce()
			if len(a.left) == 0 {
				r.devices.Networks[slot] = q.Network
			}
		}
	}
	if len(a.left) == len(announceGaps) {
		r.inflow.announced()
	}
	a.next = ft.Never
	if len(a.left) > 0 {
		a.next, a.left = r.now+a.left[0], a.left[1:]
	}
}

// announceCard announces a card's own address, without a tag and in each VLAN that it was used in, and the
// stations that have no IP address.
func (s sources) announceCard(n world.Network, mac vswitch.MAC) {
	n.Send(event.Frame{Data: vswitch.Announce(mac)})
	for _, k := range s.stations {
		if k.mac == mac && k.vlan != 0 || k.mac != mac && !k.usesIP() {
			n.Send(vswitch.OnVLAN(vswitch.Announce(k.mac), k.vlan))
		}
	}
}

func (k address) usesIP() bool { return k.ip != [4]byte{} || k.ip6 != [16]byte{} }

// asking is a device's network while its guest is asked for its addresses.
type asking struct {
	world.Network
	// asker is the station that the guest's answers are for. There is none: they end here. Each card
	// has its own, because a bridge in the guest learns where it is.
	asker    vswitch.MAC
	open     []question    // not answered yet
	vlans    []uint16      // in which the guest uses IP
	unasked  []event.Frame // questions that the guest has not been given
	answered []event.Frame // announcements
}

// question asks who has an address in a VLAN.
type question struct {
	ip   [4]byte
	vlan uint16
}

// ask begins to ask the guest for the addresses that a device was seen to use.
func (a *announcer) ask(device event.DeviceID, n world.Network) *asking {
	q := &asking{Network: n, asker: vswitch.MAC{0x02, 't', 'n', 'd', 'm', 0x02 + byte(device)}}
	s := a.of(int(device))
	for _, k := range slices.Concat(s.addresses, s.stations) {
		if who := (question{k.ip, k.vlan}); k.ip != [4]byte{} && !slices.Contains(q.open, who) {
			q.open = append(q.open, who)
		}
		if k.usesIP() && !slices.Contains(q.vlans, k.vlan) {
			q.vlans = append(q.vlans, k.vlan)
		}
	}
	q.question()
	return q
}

func (q *asking) question() {
	q.unasked = q.unasked[:0]
	for _, who := range q.open {
		q.unasked = append(q.unasked, vswitch.OnVLAN(vswitch.ProbeARP(q.asker, who.ip), who.vlan))
	}
	for _, vlan := range q.vlans {
		q.unasked = append(q.unasked, vswitch.OnVLAN(vswitch.QueryIGMP(q.asker), vlan), vswitch.OnVLAN(vswitch.QueryMLD(q.asker), vlan))
	}
}

// announce tells what the guest has answered, and asks again for the rest: a busy guest may
// have had no room.
func (q *asking) announce() {
	for _, f := range q.answered {
		q.Network.Send(f)
	}
	q.question()
}

// Recv implements world.Network.
func (q *asking) Recv() (f event.Frame, ok bool) {
	if len(q.unasked) > 0 {
		f, q.unasked = q.unasked[0], q.unasked[1:]
		return f, true
	}
	return q.Network.Recv()
}

// Send implements world.Network.
func (q *asking) Send(f event.Frame) {
	if len(f.Data) >= 12 && [5]byte(f.Data[6:]) == [5]byte(q.asker[:]) {
		return // a bridge in the guest has passed on the question of another card
	}
	if len(f.Data) < 12 || vswitch.MAC(f.Data) != q.asker {
		q.Network.Send(f)
		return
	}
	ip, _ := vswitch.SourceIPv4(f.Data)
	vlan := vswitch.VLAN(f.Data)
	if i := slices.Index(q.open, question{ip, vlan}); i >= 0 && vswitch.IsARP(f.Data) {
		q.open = slices.Delete(q.open, i, i+1)
		q.answered = append(q.answered, vswitch.OnVLAN(vswitch.GratuitousARP(vswitch.MAC(f.Data[6:12]), ip), vlan))
	}
}
