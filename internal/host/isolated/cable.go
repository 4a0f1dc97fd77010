// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"net/netip"

	"tandem/internal/core/drops"
	"tandem/internal/core/firewall"
	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/host/route"
	"tandem/internal/machine/event"
	"tandem/internal/services/netswitch"
)

// card is a network card of a copy.
type card struct {
	slot event.DeviceID
	mac  vswitch.MAC
}

// attachment is a VLAN that a guest tags its frames with, or 0, on a card.
type attachment struct {
	slot event.DeviceID
	tag  uint16
}

// history has what a guest has sent before its moment.
type history map[attachment]vswitch.Station

func (h history) add(f event.FrameOut) {
	b := f.Frame.Data
	if ip, certain := senderOf(b); ip.IsValid() {
		at := attachment{f.Device, vswitch.VLAN(b)}
		if old := h[at].IP; !old.IsValid() || ip.Is4() && (certain || old.Is6()) {
			remember(h, at, vswitch.Station{MAC: vswitch.MAC(b[6:]), IP: ip})
		}
	}
}

// harness is a copy's end of its Network. The client reaches the guest through its neighbour, which the rules don't apply to.
type harness struct {
	network   io.Writer
	wake      func()
	past      history
	cables    []*cable
	neighbour *netswitch.Neighbour

	// Only the machine's goroutine uses these.
	firewall firewall.Firewall
	clock    world.Clock
	dropped  drops.Counter
}

var errAlone = errors.New("the other copies have not started")

// attach connects some cards to a Network, and returns when all copies are ready.
func attach(network io.ReadWriter, cards []card, past history, wake func()) (*harness, error) {
	in, w := bufio.NewReader(network), wiring{}
	first, err := readMessage(in)
	if err != nil || json.Unmarshal(first.data, &w) != nil {
		return nil, errAlone
	}
	rules, err := firewall.ParseRules(w.Rules)
	if err != nil {
		return nil, err
	}
	h := &harness{network: network, wake: wake, past: past, clock: host.NewClock()}
	h.firewall.SetRules(rules)
	if h.neighbour, err = netswitch.NewNeighbour(h.fromNeighbour); err != nil {
		return nil, err
	}
	for i, c := range cards {
		h.addCable(c, append(w.Routes, route.Config{})[min(i, len(w.Routes))], w.Names)
	}
	if (message{card: noCard}).write(network) != nil {
		return nil, errAlone
	}
	if _, err := readMessage(in); err != nil {
		return nil, errAlone
	}
	go h.receive(in)
	return h, nil
}

func (h *harness) addCable(to card, cfg route.Config, names route.Directory) {
	c := &cable{harness: h, card: to, number: byte(len(h.cables)), route: cfg, local: make(chan event.Frame, maxFrames), remote: make(chan event.Frame, maxFrames)}
	if h.cables = append(h.cables, c); len(cfg.Addresses) > 0 {
		c.gateway = route.NewGateway(cfg, c.mac, names, c.toNetwork, func(frame []byte) { c.queue(c.local, event.Frame{Data: frame}) })
		return
	}
	c.toNetwork(event.Frame{Data: vswitch.Announce(c.mac)})
	for at, s := range h.past {
		if at.slot == c.slot {
			c.toNetwork(vswitch.OnVLAN(s.Announce(), at.tag))
		}
	}
}

func (h *harness) receive(in io.Reader) {
	for {
		m, err := readMessage(in)
		if err != nil {
			return
		}
		if int(m.card) < len(h.cables) {
			c := h.cables[m.card]
			c.queue(c.remote, event.Frame{Data: m.data})
		}
	}
}

// address returns the guest's IPv4 address on the first card that is known to have one.
func (h *harness) address() netip.Addr {
	for _, c := range h.cables {
		for tag := range uint16(vswitch.MaxVLAN + 1) {
			if ip := h.past[attachment{c.slot, tag}].IP; ip.Is4() && (c.gateway == nil || c.route.Owns(ip)) {
				return ip
			}
		}
		if c.gateway != nil && c.route.Addresses[0].Is4() {
			return c.route.Addresses[0]
		}
	}
	return netip.Addr{}
}

// fromNeighbour gives a frame to the card that has its address, and otherwise to the first.
func (h *harness) fromNeighbour(f event.Frame) {
	p, _ := packetIn(f.Data)
	to, tag := h.cables[0], uint16(0)
	for _, c := range h.cables {
		if c.route.Owns(p.To) {
			to = c
		}
		for at, s := range h.past {
			if at.slot == c.slot && s.IP == p.To {
				to, tag = c, at.tag
			}
		}
	}
	if copy(f.Data, to.mac[:]); tag != 0 {
		f = vswitch.AddTag(make([]byte, len(f.Data)+vswitch.TagLen), f, tag)
	}
	to.queue(to.local, f)
}

// cable is the world.Network of a card.
type cable struct {
	*harness
	card
	number        byte
	route         route.Config
	gateway       *route.Gateway   // nil unless the card is routed
	local, remote chan event.Frame // for the guest: from this process, and from the Network
}

func (c *cable) queue(q chan<- event.Frame, f event.Frame) {
	if offer(q, f) {
		c.wake()
	}
}

func (c *cable) toNetwork(f event.Frame) {
	vswitch.Segment(f, func(frame []byte) { _ = message{c.number, frame}.write(c.network) }) // without the Network, the copy is about to end
}

func (c *cable) Send(f event.Frame) {
	if !vswitch.Check(f) {
		return
	}
	if p, isIP := packetIn(f.Data); isIP && c.neighbour.Take(p) {
		return
	}
	c.firewall.Sent(c.slot, f.Data, c.clock.Now())
	c.firewall.Changes() // no backup wants them
	if c.gateway != nil {
		c.gateway.FromGuest(f)
		return
	}
	if reply := c.neighbour.Answer(f.Data); reply != nil {
		c.queue(c.local, vswitch.OnVLAN(reply, vswitch.VLAN(f.Data)))
	}
	c.toNetwork(f)
}

func (c *cable) Recv() (f event.Frame, ok bool) {
	if c.gateway != nil {
		c.gateway.Advertise()
	}
	for range maxFrames {
		select {
		case f = <-c.local:
			return f, true
		case f = <-c.remote:
			if c.admits(f) {
				return f, true
			}
		default:
			return event.Frame{}, false
		}
	}
	c.wake()
	return event.Frame{}, false
}

// admits may change the frame's data. The archive has no table of connections, so one that the guest has opened earlier is recognized by its port.
func (c *cable) admits(f event.Frame) bool {
	if c.gateway != nil && !c.gateway.ToGuest(f) {
		return false
	}
	return c.firewall.Admits(c.slot, f.Data, c.clock.Now(), &c.dropped) || firewall.MayBeAnswer(f.Data)
}

func (*cable) Flush()        {}
func (*cable) Mark() uint64  { return 0 }
func (*cable) Logged(uint64) {}
func (*cable) Up() bool      { return true }
func (*cable) Fenced() bool  { return false }
func (*cable) Close() error  { return nil }
