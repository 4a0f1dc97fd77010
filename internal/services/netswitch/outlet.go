// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"fmt"
	"log/slog"
	"net/netip"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"tandem/internal/machine/packet"
)

// outletBuffers count against the memory limit of a replica, so they are smaller than a switch's.
var outletBuffers = buffers{receiveBuffer / 4, receiveBuffer / 4}

// Outlet describes the gateway's name server and NAT without its subnet, for a guest that gets ARP and DHCP from somebody else (package route).
type Outlet struct {
	NameServers []netip.Addr          // the addresses at which it answers DNS queries
	MTU         int                   // of the guest, in bytes
	Directory   func() Directory      // is called for each query, on any goroutine
	Allows      func(netip.Addr) bool // says where the NAT may connect, on any goroutine; nil means nowhere
}

// Open starts the outlet. Its frames have offloads, and the caller fills in their MAC addresses. wake is as for NewUser.
func (o Outlet) Open(wake func()) (*User, error) {
	u := newUser(true, wake)
	g := newStack(Config{MTU: o.MTU, Log: slog.New(slog.DiscardHandler)}, u.arrive, outletBuffers, ipv6.NewProtocol)
	u.gateway, g.outlet, g.link.pointToPoint = g, &o, true
	if err := g.setUpOutlet(); err != nil {
		g.close()
		return nil, err
	}
	go u.run(g.link.deliverFrame)
	return u, nil
}

func (g *gateway) setUpOutlet() error {
	if err := g.setUp(); err != nil {
		return err
	}
	for _, ip := range g.outlet.NameServers {
		own := tcpip.ProtocolAddress{Protocol: protocolOf(ip), AddressWithPrefix: netip.PrefixFrom(ip, ip.BitLen())}
		if err := g.stack.AddProtocolAddress(nic, own, stack.AddressProperties{}); err != nil {
			return fmt.Errorf("network stack: address %v: %v", ip, err)
		}
		if err := g.serveDNS(ip); err != nil {
			return err
		}
	}
	return nil
}

func protocolOf(ip netip.Addr) tcpip.NetworkProtocolNumber {
	return tcpip.NetworkProtocolNumber(packet.TypeOf(ip))
}
