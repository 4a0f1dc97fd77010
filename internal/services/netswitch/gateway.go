// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/network/arp"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/icmp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
	"tandem/internal/services/dhcp"
)

const nic = 1

// TCP of the gateway. A guest is one hop away and answers within milliseconds,
// unless its primary has just died: then what was lost is repeated soon after
// the backup runs, and a connection outlives minutes of silence.
const (
	minRTO     = 20 * time.Millisecond
	maxRTO     = 200 * time.Millisecond
	maxRetries = 600 // with maxRTO: two minutes
)

// receiveBuffer is twice the window that the stack offers, 256 KiB: enough for
// 256 MB/s at a round trip of 1 ms. A larger one would do harm. The stack rounds
// the window down to its scale, and refuses what a peer had already sent within
// the part that was rounded off, with the acknowledgements that follow; if both
// ends then wait for each other, the connection hangs. Here that part is less than 8
// bytes, and next to never a segment of its own.
const receiveBuffer = 65535 << 3

// Bounds on what guests can make the gateway hold.
const (
	maxFlowsTCP = 16384
	maxFlowsUDP = 1024 // each takes one of the host's 28,232 ephemeral ports
	maxAsking   = 256  // clients of DHCP
)

// gateway is the network's own end: a TCP/IP stack that answers for the gateway's
// address and for every address outside the subnet.
type gateway struct {
	cfg    Config
	outlet *Outlet // nil for the gateway of a subnet
	emit   func(event.Frame)
	stack  *stack.Stack
	link   *link
	pool   *pool
	hosts  hosts
	start  time.Time

	ctx       context.Context // of everything the gateway has started
	cancel    context.CancelFunc
	listeners []net.Listener

	mu     sync.Mutex // guards closed, and wg.Add against wg.Wait
	closed bool
	wg     sync.WaitGroup
	asking chan struct{} // a slot per client of DHCP that waits for others' word
	tcp    chan struct{} // a slot per flow
	large  chan struct{} // a slot per flow with largeBuffers
	udp    flowsUDP

	largeBuffers buffers
	refused      refusals
}

// newGateway builds the stack and starts its services. emit is called with each
// frame that the gateway sends; it must not block and must not call inject.
func newGateway(cfg Config, emit func(event.Frame)) (g *gateway, err error) {
	g = newStack(cfg, emit, buffers{receiveBuffer, tcp.DefaultSendBufferSize}, arp.NewProtocol)
	g.pool = newPool(cfg, g.start)
	defer func() {
		if err != nil {
			g.close()
		}
	}()
	if err := g.setUp(); err != nil {
		return g, err
	}
	if err := g.serveDNS(cfg.Gateway); err != nil {
		return g, err
	}
	return g, g.listenForwards()
}

// newStack returns a gateway whose stack has IPv4 and one more protocol, and is not set up yet.
func newStack(cfg Config, emit func(event.Frame), large buffers, more stack.NetworkProtocolFactory) *gateway {
	g := &gateway{cfg: cfg, emit: emit, start: time.Now(), hosts: hosts{known: map[netip.Addr]host{}},
		largeBuffers: large, large: make(chan struct{}, maxLarge),
		asking: make(chan struct{}, maxAsking), tcp: make(chan struct{}, maxFlowsTCP), udp: flowsUDP{ports: map[netip.AddrPort]*flowUDP{}}}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.link = &link{mtu: uint32(cfg.MTU), mac: linkAddress(gatewayMAC), emit: emit}
	g.stack = stack.New(stack.Options{
		NetworkProtocols:   []stack.NetworkProtocolFactory{ipv4.NewProtocol, more},
		TransportProtocols: []stack.TransportProtocolFactory{tcp.NewProtocol, udp.NewProtocol, icmp.NewProtocol4},
	})
	return g
}

// setUp configures the stack.
func (g *gateway) setUp() error {
	s := g.stack
	steps := []struct {
		what string
		do   func() tcpip.Error
	}{
		{"NIC", func() tcpip.Error { return s.CreateNIC(nic, g.link) }},
		{"gateway address", func() tcpip.Error { return g.addAddress(g.cfg.Gateway, stack.CanBePrimaryEndpoint) }},
		{"host alias", func() tcpip.Error { return g.addAddress(g.cfg.HostAlias, stack.NeverPrimaryEndpoint) }},
		// NAT: take packets for, and send packets from, addresses that are elsewhere.
		{"promiscuous mode", func() tcpip.Error { return s.SetPromiscuousMode(nic, true) }},
		{"spoofing", func() tcpip.Error { return s.SetSpoofing(nic, true) }},
		{"neighbors", g.setNeighborTimes},
		{"minimum RTO", option(s, tcpip.TCPMinRTOOption(minRTO))},
		{"maximum RTO", option(s, tcpip.TCPMaxRTOOption(maxRTO))},
		{"retries", option(s, tcpip.TCPMaxRetriesOption(maxRetries))},
		// Without RACK: its tail loss probe replaces the RTO by 200 ms, the longest
		// that a peer may delay an acknowledgement.
		{"loss recovery", option(s, tcpip.TCPRecovery(0))},
		// The stack reopens a connection in TIME-WAIT only for a listener, and the NAT has none. The guest's next connection from that
		// port would hang. No network lies between the two that could bring an old segment late.
		{"TIME-WAIT", option(s, tcpip.TCPTimeWaitTimeoutOption(0))},
		{"no delay", option(s, tcpip.TCPDelayEnabled(false))},
		{"SACK", option(s, tcpip.TCPSACKEnabled(true))},
		// With moderation, the largest receive buffer decides the scale of the window.
		{"receive buffer", option(s, tcpip.TCPReceiveBufferSizeRangeOption{Min: 4 << 10, Default: smallBuffers.receive, Max: g.largeBuffers.receive})},
		{"moderation", option(s, tcpip.TCPModerateReceiveBufferOption(true))},
		{"send buffer", option(s, tcpip.TCPSendBufferSizeRangeOption{Min: 4 << 10, Default: smallBuffers.send, Max: g.largeBuffers.send})},
	}
	for _, step := range steps {
		if err := step.do(); err != nil {
			return fmt.Errorf("network stack: %s: %v", step.what, err)
		}
	}
	s.SetRouteTable([]tcpip.Route{{Destination: header.IPv4EmptySubnet, NIC: nic}, {Destination: header.IPv6EmptySubnet, NIC: nic}})
	s.SetTransportProtocolHandler(tcp.ProtocolNumber, tcp.NewForwarder(s, smallBuffers.receive, 2*maxFlowsTCP, g.acceptTCP).HandlePacket)
	s.SetTransportProtocolHandler(udp.ProtocolNumber, g.acceptUDP)
	for _, l := range g.cfg.Leases {
		g.knows(l.MAC, l.IP)
	}
	return nil
}

// receiveWindow returns the steps that fix the receive buffer of all connections.
func receiveWindow(s *stack.Stack) [2]func() tcpip.Error {
	return [2]func() tcpip.Error{
		option(s, tcpip.TCPReceiveBufferSizeRangeOption{Min: 4 << 10, Default: receiveBuffer, Max: receiveBuffer}),
		option(s, tcpip.TCPModerateReceiveBufferOption(false)),
	}
}

// option returns a step that sets a TCP option.
func option[T any, P interface {
	*T
	tcpip.SettableTransportProtocolOption
}](s *stack.Stack, v T) func() tcpip.Error {
	return func() tcpip.Error { return s.SetTransportProtocolOption(tcp.ProtocolNumber, P(&v)) }
}

func (g *gateway) addAddress(a netip.Addr, peb stack.PrimaryEndpointBehavior) tcpip.Error {
	if !a.IsValid() {
		return nil
	}
	return g.stack.AddProtocolAddress(nic, tcpip.ProtocolAddress{
		Protocol:          ipv4.ProtocolNumber,
		AddressWithPrefix: netip.PrefixFrom(a, g.cfg.Subnet.Bits()),
	}, stack.AddressProperties{PEB: peb})
}

// setNeighborTimes makes ARP ask often and give up late: a guest between two
// primaries is silent, not gone.
func (g *gateway) setNeighborTimes() tcpip.Error {
	if g.link.pointToPoint {
		return nil
	}
	c := stack.DefaultNUDConfigurations()
	c.RetransmitTimer = 100 * time.Millisecond
	c.MaxMulticastProbes = 100
	c.MaxUnicastProbes = 100
	return g.stack.SetNUDConfigurations(nic, ipv4.ProtocolNumber, c)
}

// inject takes a frame that reached the gateway's port. Its data is not kept.
// Checksums and segments may be left to be done: the stack verifies no checksum
// and takes TCP segments of any size, so nothing needs doing here.
func (g *gateway) inject(f event.Frame) {
	dst, src := vswitch.MAC(f.Data[0:6]), vswitch.MAC(f.Data[6:12])
	if dst != gatewayMAC && dst != vswitch.Broadcast {
		return
	}
	if packet.Type(f.Data) == packet.TypeARP {
		g.injectARP(src, f.Data)
	} else if p, ok := packet.InFrame(f.Data); ok && p.To.Is4() && p.End <= len(p.Bytes) {
		g.injectIPv4(src, p)
	}
}

func (g *gateway) injectIPv4(src vswitch.MAC, p packet.IP) {
	from, to := p.From, p.To
	if d, isUDP := p.Datagram(); isUDP && d.To.Port() == dhcpv4.ServerPort && (to == g.cfg.Gateway || to == dhcp.Everybody) {
		g.injectDHCP(src, d.Data)
		return
	}
	own := to == g.cfg.Gateway || to == g.cfg.HostAlias
	switch {
	case !g.cfg.station(from):
		return // replies would have nowhere to go
	case to.IsMulticast() || to == dhcp.Everybody:
		return
	case g.cfg.Subnet.Contains(to) && !own:
		return // a neighbor, whom the guest reaches by itself
	case p.Protocol == packet.ICMP && !own:
		return // there is no NAT for ICMP, and answering for others would be a lie
	}
	g.link.deliver(header.IPv4ProtocolNumber, p.Bytes)
}

// injectDHCP answers a client. If somebody else may have the address, it first gives that guest time to say so (RFC 2131 §3.1, step 2).
func (g *gateway) injectDHCP(src vswitch.MAC, message []byte) {
	r, ok := dhcp.Parse(bytes.Clone(message))
	if !ok || r.MAC == (vswitch.MAC{}) {
		return
	}
	doubtful := g.pool.doubtful(time.Since(g.start), r)
	if len(doubtful) == 0 {
		g.answerDHCP(src, r)
		return
	}
	g.spawnIn(g.asking, func() {
		for _, ip := range doubtful {
			g.emit(event.Frame{Data: vswitch.ProbeARP(gatewayMAC, ip.As4())})
		}
		sleep(g.ctx, askFor)
		g.answerDHCP(src, r)
	})
}

func (g *gateway) answerDHCP(src vswitch.MAC, r dhcp.Request) {
	reply, leased, ok := g.pool.answer(time.Since(g.start), r)
	if leased.IsValid() {
		g.knows(r.MAC, leased)
	}
	if ok {
		g.emit(event.Frame{Data: reply.Frame(src, gatewayMAC)})
	}
}

// spawn runs f on a goroutine that close waits for. It reports false if the gateway is closing.
func (g *gateway) spawn(f func()) bool {
	if !g.enter() {
		return false
	}
	go func() {
		defer g.wg.Done()
		f()
	}()
	return true
}

// spawnIn is spawn for work that takes one of some slots. It also reports false if none is free.
func (g *gateway) spawnIn(slots chan struct{}, f func()) bool {
	return take(slots) && g.spawn(func() { // a gateway that is closing needs no slot back
		defer give(slots)
		f()
	})
}

// enter counts a goroutine of the gateway; false means that it is closing.
func (g *gateway) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.wg.Add(1)
	}
	return !g.closed
}

// close ends all connections and waits for all goroutines.
func (g *gateway) close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.cancel()
	for _, l := range g.listeners {
		l.Close()
	}
	g.stack.Close()
	g.wg.Wait()
	g.stack.Destroy()
}

func linkAddress(m vswitch.MAC) tcpip.LinkAddress { return tcpip.LinkAddress(bytes.Clone(m[:])) }
