// SPDX-License-Identifier: Apache-2.0

package route

import (
	"time"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
	"tandem/internal/services/netswitch"
)

// Gateway is a card's gateway without a tap, a NAT or a server's resolvers, for a guest that must not reach the real network.
// One goroutine calls its methods.
type Gateway struct {
	gateway    *gateway
	reply      func(frame []byte)
	advertised time.Time
}

// NewGateway returns a Gateway that passes the guest's packets to send, and its own frames for the guest to reply.
func NewGateway(cfg Config, guest vswitch.MAC, names Directory, send func(event.Frame), reply func(frame []byte)) *Gateway {
	cfg.MTU = cfg.MTUOrUsual()
	g := newGateway(cfg, guest, send)
	g.directory.Store(&names)
	g.outlet = func(f event.Frame) {
		p, _ := packet.InFrame(f.Data)
		if d, isUDP := p.Datagram(); isUDP && d.To.Port() == dnsPort {
			g.reply(packet.Datagram{From: d.To, To: d.From, Data: netswitch.ServerFailure(d.Data)}.Frame(guest, GatewayMAC))
		}
		send(f) // so that the caller sees what the guest has missed
	}
	return &Gateway{gateway: g, reply: reply, advertised: time.Now()}
}

// FromGuest handles a frame of the guest.
func (d *Gateway) FromGuest(f event.Frame) {
	d.gateway.fromGuest(f)
	d.flush()
}

// ToGuest addresses a frame to the guest's card, or reports that it is not for the guest.
func (d *Gateway) ToGuest(f event.Frame) bool {
	p, _ := packet.InFrame(f.Data)
	if !d.gateway.Owns(p.To) {
		return false
	}
	d.gateway.readdress(f, false)
	return true
}

// Advertise renews the guest's IPv6 route, if that is due.
func (d *Gateway) Advertise() {
	if time.Since(d.advertised) >= advertiseEvery {
		d.advertised = time.Now()
		d.gateway.advertise()
		d.flush()
	}
}

func (d *Gateway) flush() {
	for _, frame := range d.gateway.replies {
		d.reply(frame)
	}
	d.gateway.replies = nil
}
