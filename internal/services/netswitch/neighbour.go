// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/network/arp"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// Neighbour is the only other machine on a guest's network, whatever its subnet. It connects to the guest, and leads nowhere.
type Neighbour struct {
	stack *stack.Stack
	link  *link
	guest vswitch.MAC
}

// NewNeighbour returns that of a network card. emit gets its frames; it must not block.
func NewNeighbour(guest vswitch.MAC, emit func(event.Frame)) (*Neighbour, error) {
	const mtu = 1500
	n := &Neighbour{guest: guest, link: &link{mtu: mtu, mac: linkAddress(gatewayMAC), emit: emit}, stack: stack.New(stack.Options{
		NetworkProtocols:   []stack.NetworkProtocolFactory{ipv4.NewProtocol, arp.NewProtocol},
		TransportProtocols: []stack.TransportProtocolFactory{tcp.NewProtocol},
	})}
	if err := cmp.Or(n.stack.CreateNIC(nic, n.link), receiveWindow(n.stack)[0](), receiveWindow(n.stack)[1]()); err != nil {
		return nil, fmt.Errorf("network stack: %v", err)
	}
	n.stack.AddRoute(tcpip.Route{Destination: header.IPv4EmptySubnet, NIC: nic})
	return n, nil
}

// Dial connects to the guest from an address.
func (n *Neighbour) Dial(ctx context.Context, from netip.Addr, to netip.AddrPort) (*gonet.TCPConn, error) {
	own := tcpip.ProtocolAddress{Protocol: ipv4.ProtocolNumber, AddressWithPrefix: netip.PrefixFrom(from, from.BitLen())}
	_ = n.stack.AddProtocolAddress(nic, own, stack.AddressProperties{}) // it may have that already
	if err := n.stack.AddStaticNeighbor(nic, ipv4.ProtocolNumber, to.Addr(), linkAddress(n.guest)); err != nil {
		return nil, fmt.Errorf("network stack: %v", err)
	}
	return gonet.DialTCPWithBind(ctx, n.stack, tcpip.FullAddress{Addr: from}, tcpip.FullAddress{Addr: to.Addr(), Port: to.Port()}, ipv4.ProtocolNumber)
}

// Take takes a frame of the guest, for whichever MAC address: the guest remembers those of its former network.
func (n *Neighbour) Take(frame []byte) {
	if kind := packet.Type(frame); kind == packet.TypeIPv4 {
		n.link.deliverFrame(event.Frame{Data: frame})
	} else if q, _ := vswitch.ParseARP(frame); kind == packet.TypeARP && q.SeeksNeighbour() { // it claims every address, such as the router's
		n.link.emit(event.Frame{Data: q.Reply(gatewayMAC)})
	}
}
