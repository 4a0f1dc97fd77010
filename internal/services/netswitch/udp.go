// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"context"
	"errors"
	"math"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"tandem/internal/machine/packet"
)

const (
	// udpIdle is how long a guest's port keeps the host's that stands for it (RFC 4787, REQ-5).
	udpIdle = 5 * time.Minute
	// udpAsked is the same for one that has asked nobody but DNS servers: a resolver takes a
	// new port for each question, and REQ-5a lets well-known ports have less.
	udpAsked = 20 * time.Second

	maxPeers = 1024 // that one port is known to talk to
)

// flowsUDP are the ports of guests that have one of the host's (RFC 4787). All that a port
// sends comes from the same one, whoever it is for (REQ-1), and whoever it has sent to
// may answer, from any port, as TFTP does (REQ-8).
type flowsUDP struct {
	mu    sync.Mutex
	ports map[netip.AddrPort]*flowUDP // by the guest's
}

// flowUDP is one of them.
type flowUDP struct {
	guest netip.AddrPort
	host  *net.UDPConn

	mu    sync.Mutex
	peers map[netip.Addr]netip.Addr // as the host's network has them, and as the guest does
	used  time.Time
	idle  time.Duration
}

// acceptUDP sends a guest's datagram to where it is for. The stack calls it with each.
func (g *gateway) acceptUDP(id stack.TransportEndpointID, p *stack.PacketBuffer) (handled bool) {
	to, ok := g.outward(id)
	if !ok {
		return false // the stack answers "port unreachable"
	}
	guest := id.Remote
	f := g.flowOf(guest)
	if f == nil {
		g.refuse(packet.UDP, id)
		return true
	}
	f.knows(to, id.Local.Addr())
	_, _ = f.host.WriteToUDPAddrPort(p.Data().AsRange().ToSlice(), to)
	return true
}

// flowOf finds the flow of a guest's port, or begins it.
func (g *gateway) flowOf(guest netip.AddrPort) *flowUDP {
	g.udp.mu.Lock()
	defer g.udp.mu.Unlock()
	if f := g.udp.ports[guest]; f != nil {
		return f
	}
	if len(g.udp.ports) >= maxFlowsUDP {
		g.udp.endOldest()
	}
	host, err := net.ListenUDP("udp4", nil)
	if err != nil {
		return nil
	}
	f := &flowUDP{guest: guest, host: host, peers: map[netip.Addr]netip.Addr{}, used: time.Now(), idle: udpAsked}
	if !g.spawn(func() { g.relayUDP(f) }) {
		host.Close()
		return nil
	}
	g.udp.ports[guest] = f
	return f
}

// endOldest makes room; mu is held.
func (u *flowsUDP) endOldest() {
	var oldest *flowUDP
	var since time.Time
	for _, f := range u.ports {
		if used, _ := f.last(); oldest == nil || used.Before(since) {
			oldest, since = f, used
		}
	}
	delete(u.ports, oldest.guest)
	oldest.host.Close()
}

// knows lets a peer answer.
func (f *flowUDP) knows(peer netip.AddrPort, guests netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, ok := f.peers[peer.Addr()]; !ok && len(f.peers) >= maxPeers {
		for some := range f.peers {
			delete(f.peers, some)
			break
		}
	}
	f.peers[peer.Addr()] = guests
	f.used = time.Now()
	if peer.Port() != dnsPort {
		f.idle = udpIdle
	}
}

// from is the address by which the guest knows who sends to it, if it does.
func (f *flowUDP) from(peer netip.Addr) (netip.Addr, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	guests, ok := f.peers[peer]
	if ok {
		f.used = time.Now()
	}
	return guests, ok
}

func (f *flowUDP) last() (used time.Time, idle time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.used, f.idle
}

// relayUDP brings the answers until there have been no datagrams for a while.
func (g *gateway) relayUDP(f *flowUDP) {
	defer f.host.Close()
	defer context.AfterFunc(g.ctx, func() { f.host.Close() })()
	for {
		used, idle := f.last()
		_ = f.host.SetReadDeadline(used.Add(idle))
		if err := g.relayDatagram(f); err != nil && g.udp.end(f, err) {
			return
		}
	}
}

var datagrams = sync.Pool{New: func() any { return new([math.MaxUint16]byte) }}

// relayDatagram waits for one answer, and passes it on. It holds no buffer while it waits.
func (g *gateway) relayDatagram(f *flowUDP) error {
	raw, err := f.host.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(func(fd uintptr) (done bool) {
		b, _ := datagrams.Get().(*[math.MaxUint16]byte)
		defer datagrams.Put(b)
		n, sender, err := unix.Recvfrom(int(fd), b[:], 0)
		if peer, ok := sender.(*unix.SockaddrInet4); ok && err == nil {
			if from, known := f.from(netip.AddrFrom4(peer.Addr)); known {
				g.sendUDP(netip.AddrPortFrom(from, uint16(peer.Port)), f.guest, b[:n])
			}
		}
		return !errors.Is(err, unix.EAGAIN)
	})
}

// end forgets a flow, unless its guest has sent something just now.
func (u *flowsUDP) end(f *flowUDP, err error) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if used, idle := f.last(); errors.Is(err, os.ErrDeadlineExceeded) && time.Since(used) < idle {
		return false
	}
	if u.ports[f.guest] == f {
		delete(u.ports, f.guest)
	}
	return true
}

// sendUDP sends a datagram to a guest as if it came from there by itself.
func (g *gateway) sendUDP(from, to netip.AddrPort, data []byte) {
	r, err := g.stack.FindRoute(nic, from.Addr(), to.Addr(), ipv4.ProtocolNumber, false)
	if err != nil {
		return
	}
	defer r.Release()
	message := packet.Datagram{From: from, To: to, Data: data}.Message()
	p := stack.NewPacketBuffer(stack.PacketBufferOptions{ReserveHeaderBytes: int(r.MaxHeaderLength()), Payload: buffer.MakeWithData(message.Checksummed())})
	defer p.DecRef()
	r.WritePacket(stack.NetworkHeaderParams{Protocol: udp.ProtocolNumber, TTL: r.DefaultTTL()}, p)
}
