// SPDX-License-Identifier: Apache-2.0

package route

import (
	"tandem/internal/machine/event"
	"tandem/internal/services/netswitch"
)

// The outlet is the TCP/IP stack behind the gateway's resolver, and behind the NAT of a private card. It starts with its first packet, so a backup has none.

// toOutlet hands a packet of the guest to the outlet.
func (p *Port) toOutlet(f event.Frame) {
	if p.outlet == nil && p.wake != nil && !p.isClosed() {
		g := p.gateway
		cfg := netswitch.Outlet{NameServers: ownResolvers, MTU: p.MTU(), Directory: func() netswitch.Directory { return g.directory.Load().Directory }}
		if g.Private {
			cfg.Allows = leavesByEthernet
		}
		if outlet, err := cfg.Open(p.wake); err == nil { // otherwise the packet is lost, and the next one tries again
			p.outlet = outlet
			outlet.CountDropsIn(g.dropped)
		}
	}
	if p.outlet != nil {
		p.outlet.Send(f)
		p.outlet.Flush()
	}
}

// fromOutlet returns the outlet's next frame for the guest.
func (p *Port) fromOutlet() (f event.Frame, ok bool) {
	if p.outlet == nil {
		return f, false
	}
	if f, ok = p.outlet.Recv(); ok {
		p.gateway.readdress(f, false)
	}
	return f, ok
}

func (p *Port) closeOutlet() {
	if p.outlet != nil {
		p.outlet.Close()
		p.outlet = nil
	}
}
