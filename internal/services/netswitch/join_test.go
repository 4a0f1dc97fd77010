// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"
)

// throughNAT returns the two ends of a guest's connection, after a first byte has passed it.
func throughNAT(t *testing.T) (_ *gateway, guest guestConn, peer net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	s, g := unixSwitch(t, Config{HostAlias: alias}), newGuest(t, guestMAC, true)
	g.plug(dialPort(t, s.addr, primary(1), g.wake))
	g.lease()
	guest.events = new(waiter.Queue)
	guest.ep, _ = g.stack.NewEndpoint(tcp.ProtocolNumber, ipv4.ProtocolNumber, guest.events)
	guest.TCPConn = gonet.NewTCPConn(guest.events, guest.ep)
	_ = guest.ep.Connect(tcpip.FullAddress{NIC: nic, Addr: alias, Port: netip.MustParseAddrPort(l.Addr().String()).Port()}) // it has only begun
	if peer, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { peer.Close() })
	for guest.ep.Readiness(waiter.WritableEvents) == 0 {
		time.Sleep(time.Millisecond)
	}
	_, _ = guest.Write([]byte("request")) // the peer misses it otherwise
	if _, err := peer.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return s.gateway, guest, peer
}

// A guest that gives up on a peer which has stopped reading frees its slot.
func TestStalledPeer(t *testing.T) {
	g, guest, _ := throughNAT(t)
	_ = guest.SetWriteDeadline(time.Now().Add(time.Second))
	_, _ = guest.Write(make([]byte, 64<<20)) // until all buffers are full
	guest.ep.Abort()
	for end := time.Now().Add(3 * time.Minute); len(g.tcp) > 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the slot stays taken")
		}
	}
}

// A server that answers without reading the whole request sends a reset behind its answer. The guest gets both.
func TestAnswerBeforeReset(t *testing.T) {
	const size = 20000
	_, guest, peer := throughNAT(t)
	_, _ = peer.Write(make([]byte, size)) // the guest misses it otherwise
	peer.Close()
	if got, err := io.ReadAll(guest); len(got) != size || err == nil {
		t.Errorf("the guest gets %d bytes, and then %v", len(got), err)
	}
}
