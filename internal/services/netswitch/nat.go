// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"

	"tandem/internal/core/drops"
	"tandem/internal/machine/packet"
	"tandem/internal/services/dhcp"
)

const (
	outwardTimeout = 20 * time.Second // to connect to the host's network
	inwardTimeout  = 20 * time.Second // to connect to a guest
	firstAttempt   = 250 * time.Millisecond
)

// outward translates an address that a guest sends to into the host's network.
// What only the host itself has is out of reach, unless by the host alias.
func (g *gateway) outward(id stack.TransportEndpointID) (to netip.AddrPort, ok bool) {
	a := id.Local.Addr()
	switch {
	case g.outlet != nil && (g.outlet.Allows == nil || !a.Is4() || !g.outlet.Allows(a)):
		return to, false
	case a == g.cfg.HostAlias:
		a = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	case g.cfg.Subnet.Contains(a), a.IsLoopback(), a.IsUnspecified(), a.IsMulticast(), a == dhcp.Everybody:
		return to, false
	case a.IsLinkLocalUnicast(): // such as the credentials service of a cloud
		return to, false
	}
	return netip.AddrPortFrom(a, id.Local.Port()), true
}

// shortages are the errors of a host that has no socket or port left.
var shortages = []error{unix.EMFILE, unix.ENFILE, unix.EADDRNOTAVAIL, unix.ENOBUFS, unix.ENOMEM}

// refuse counts a packet for which the NAT has no room.
func (g *gateway) refuse(protocol byte, id stack.TransportEndpointID) {
	p := drops.Packet{Protocol: protocol, From: id.Remote, To: id.Local}
	if n := g.refused.add(p); n&(n-1) == 0 { // at each power of two
		g.cfg.Log.Warn("the NAT is full, and refuses connections: find the guest that holds so many, or give it a routed card", "refused", n, "last", p.String())
	}
}

// refusals hands the NAT's refusals from any goroutine to a replica's loop.
type refusals struct {
	total atomic.Uint64
	last  atomic.Pointer[drops.Packet]
	told  uint64
}

func (r *refusals) add(p drops.Packet) (total uint64) {
	r.last.Store(&p)
	return r.total.Add(1)
}

func (r *refusals) tell(c *drops.Counter) {
	for total := r.total.Load(); r.told < total; r.told++ {
		c.Count(drops.NATFull, *r.last.Load())
	}
}

// acceptTCP opens for the guest what it asks for and joins the two connections.
// The stack calls it on a goroutine of its own.
func (g *gateway) acceptTCP(r *tcp.ForwarderRequest) {
	if !g.enter() {
		r.Complete(true)
		return
	}
	defer g.wg.Done()
	to, ok := g.outward(r.ID())
	if !ok {
		r.Complete(true)
		return
	}
	if !take(g.tcp) {
		g.refuse(packet.TCP, r.ID())
		r.Complete(true)
		return
	}
	defer give(g.tcp)
	d := net.Dialer{Timeout: outwardTimeout}
	conn, err := d.DialContext(g.ctx, "tcp", to.String())
	if err != nil {
		if slices.ContainsFunc(shortages, func(short error) bool { return errors.Is(err, short) }) {
			g.refuse(packet.TCP, r.ID())
		}
		r.Complete(true)
		return
	}
	var wq waiter.Queue
	ep, stackErr := r.CreateEndpoint(&wq)
	r.Complete(false)
	host, _ := conn.(*net.TCPConn)
	if stackErr != nil {
		reset(host)
		return
	}
	g.join(host, newGuestConn(&wq, ep))
}

func take(slots chan struct{}) bool {
	select {
	case slots <- struct{}{}:
		return true
	default:
		return false
	}
}

func give(slots chan struct{}) { <-slots }

// listenForwards binds the host's side of the forwards and starts to accept.
func (g *gateway) listenForwards() error {
	for _, f := range g.cfg.Forwards {
		l, err := net.Listen(split(f.Host))
		if err != nil {
			return fmt.Errorf("forward %s to %v: %w: choose another port, or stop what uses it", f.Host, f.Guest, err)
		}
		g.listeners = append(g.listeners, l)
	}
	for i, l := range g.listeners {
		g.spawn(func() { g.acceptForward(l, g.cfg.Forwards[i].Guest) })
	}
	return nil
}

func (g *gateway) addrs() (a []net.Addr) {
	for _, l := range g.listeners {
		a = append(a, l.Addr())
	}
	return a
}

func (g *gateway) acceptForward(l net.Listener, guest netip.AddrPort) {
	_ = acceptAll(g.ctx, l, g.cfg.Log, func(c net.Conn) bool { // only close ends the listener
		return g.spawnIn(g.tcp, func() { g.forward(c.(stream), guest) })
	})
}

// forward joins a client to a guest's port.
func (g *gateway) forward(client stream, guest netip.AddrPort) {
	c, err := g.dialGuest(guest)
	if err != nil {
		g.cfg.Log.Info("switch: forward: the guest does not answer", "guest", guest.String(), "err", err)
		reset(client)
		return
	}
	g.join(client, c)
}

// dialGuest connects to a guest. The stack repeats a SYN only after a second,
// too late for who waits while a backup goes live; so an attempt that hears
// nothing is soon followed by another.
func (g *gateway) dialGuest(guest netip.AddrPort) (guestConn, error) {
	ctx, cancel := context.WithTimeout(g.ctx, inwardTimeout)
	defer cancel()
	to := tcpip.FullAddress{NIC: nic, Addr: guest.Addr(), Port: guest.Port()}
	for wait := firstAttempt; ; wait *= 2 {
		attempt, cancel := context.WithTimeout(ctx, wait)
		c, err := g.connect(attempt, to)
		cancel()
		if err == nil || ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return c, err
		}
	}
}

// connect makes one attempt.
func (g *gateway) connect(ctx context.Context, to tcpip.FullAddress) (c guestConn, err error) {
	var wq waiter.Queue
	ep, stackErr := g.stack.NewEndpoint(tcp.ProtocolNumber, ipv4.ProtocolNumber, &wq)
	if stackErr != nil {
		return c, errors.New(stackErr.String())
	}
	entry, ready := waiter.NewChannelEntry(waiter.WritableEvents | waiter.EventErr | waiter.EventHUp)
	wq.EventRegister(&entry)
	defer wq.EventUnregister(&entry)
	stackErr = ep.Connect(to)
	if _, started := stackErr.(*tcpip.ErrConnectStarted); started {
		select {
		case <-ctx.Done():
			ep.Abort()
			ep.Close()
			return c, ctx.Err()
		case <-ready:
			stackErr = ep.LastError()
		}
	}
	if stackErr != nil {
		ep.Close()
		return c, errors.New(stackErr.String())
	}
	return newGuestConn(&wq, ep), nil
}
