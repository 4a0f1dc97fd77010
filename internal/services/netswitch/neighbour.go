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

// Neighbour is a machine on a guest's network, whatever its subnet. It connects to the guest, and leads nowhere.
type Neighbour struct {
	stack *stack.Stack
	link  *link
}

// NewNeighbour returns one whose frames go to emit, which fills in the guest's MAC address and must not block.
func NewNeighbour(emit func(event.Frame)) (*Neighbour, error) {
	const mtu = 1500
	n := &Neighbour{link: &link{mtu: mtu, mac: linkAddress(gatewayMAC), emit: emit}, stack: stack.New(stack.Options{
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
	if err := n.stack.AddStaticNeighbor(nic, ipv4.ProtocolNumber, to.Addr(), linkAddress(vswitch.Broadcast)); err != nil {
		return nil, fmt.Errorf("network stack: %v", err)
	}
	return gonet.DialTCPWithBind(ctx, n.stack, tcpip.FullAddress{Addr: from}, tcpip.FullAddress{Addr: to.Addr(), Port: to.Port()}, ipv4.ProtocolNumber)
}

// Take takes a packet of the guest if it belongs to one of the Neighbour's connections. Another machine may have the same address.
func (n *Neighbour) Take(p packet.IP) bool {
	if !p.To.Is4() || p.Protocol != packet.TCP || len(p.Payload()) < packet.TCPLen {
		return false
	}
	from, to := packet.Ports(p.Payload())
	id := stack.TransportEndpointID{Local: netip.AddrPortFrom(p.To, to), Remote: netip.AddrPortFrom(p.From, from)}
	if n.stack.FindTransportEndpoint(ipv4.ProtocolNumber, tcp.ProtocolNumber, id, nic) == nil {
		return false
	}
	n.link.deliver(ipv4.ProtocolNumber, p.Bytes)
	return true
}

// Answer returns the reply if a frame asks who has one of the Neighbour's addresses, and otherwise nil.
func (n *Neighbour) Answer(frame []byte) []byte {
	if q, ok := vswitch.ParseARP(frame); ok && q.SeeksNeighbour() && n.stack.CheckLocalAddress(0, ipv4.ProtocolNumber, q.Target.IP) != 0 {
		return q.Reply(gatewayMAC)
	}
	return nil
}

// Close ends its connections.
func (n *Neighbour) Close() { n.stack.Destroy() }
